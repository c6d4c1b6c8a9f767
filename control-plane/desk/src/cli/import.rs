//! `desk import`.

use std::path::Path;

use anyhow::Result;
use desk_platform::Desk;
use desk_records::contacts::import::{ImportPreview, Importer};
use desk_records::table::{LIMIT, Options};
use serde_json::json;

use super::{ACTOR, progress};

pub(super) async fn run(
    desk: &Desk,
    file: &Path,
    options: Options,
    is_preview: bool,
) -> Result<()> {
    let bytes = LIMIT.read(file)?;
    if bytes.len() > 1 << 20 {
        eprintln!("checking the file…");
    }
    let importer = Importer { desk, actor: ACTOR, sees_minors: true };
    if is_preview {
        print_preview(&importer.preview(bytes, options, |_| Ok(())).await?);
        return Ok(());
    }
    let verbs = if options.dry_run { ["would create", "update"] } else { ["created", "updated"] };
    let result = importer.run(bytes, options, &mut progress("rows")).await?;
    result.notes.iter().for_each(|note| eprintln!("note: {note}"));
    result.problems.iter().for_each(|problem| eprintln!("skipped {problem}"));
    println!("{} {} contacts and {} {}", verbs[0], result.created, verbs[1], result.updated);
    Ok(())
}

fn print_preview(ImportPreview { table: preview, numbers }: &ImportPreview) {
    preview.encoding.inspect(|encoding| println!("encoding: {encoding}"));
    println!("heading row: {}", preview.heading_row.map_or("none".into(), |line| line.to_string()));
    for column in &preview.columns {
        let field = json!(column.field);
        let field = field.as_str().unwrap_or_default();
        let examples = column.examples.join(" | ");
        println!("column {} {:?} is {field}: {examples}", column.position, column.heading);
    }
    for row in numbers.iter().filter(|row| !row.read.is_empty()) {
        println!("line {}: {} is {}", row.line, row.written.join(", "), row.read.join(", "));
    }
    preview.notes.iter().for_each(|note| println!("note: {note}"));
    preview.problems.iter().for_each(|it| println!("problem in line {}: {}", it.line, it.cause));
    match preview.problem {
        Some(problem) => println!("problem: {problem}"),
        None => println!("{} rows can be imported, and {} cannot", preview.rows, preview.skipped),
    }
}
