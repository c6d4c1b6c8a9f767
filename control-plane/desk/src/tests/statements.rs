//! The constant SQL in the sources, including what no scenario reaches.

use std::path::Path;

use desk_platform::store::Store;
use sqlx::Connection as _;

use super::site::new_postgres;

/// Returns the string literals that are whole statements, as opposed to templates of `format!`.
fn find_statements(source: &str) -> Vec<String> {
    let starts = ["SELECT ", "INSERT INTO ", "UPDATE ", "DELETE FROM ", "WITH "];
    let texts = source.match_indices('"').map(|(at, _)| &source[at + 1..]);
    let texts = texts.filter(|text| starts.iter().any(|start| text.starts_with(start)));
    let literals = texts.map(|text| {
        let text = text.replace("\\\"", "\0");
        text.split('"').next().unwrap().replace('\0', "\"").replace("\\\n", "")
    });
    // `Person::select` adds the ids.
    let complete =
        |sql: String| if sql.ends_with("WHERE contact_id") { sql + " IN ($1)" } else { sql };
    literals.filter(|sql| !sql.contains('{')).map(complete).collect()
}

fn read_statements(dir: &Path) -> Vec<String> {
    let paths = dir.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let read = |path: &Path| match path.extension() {
        None if path.is_dir() && !path.ends_with("tests") && !path.ends_with("fuzz") => {
            read_statements(path)
        }
        Some(extension) if extension == "rs" => {
            find_statements(&std::fs::read_to_string(path).unwrap())
        }
        _ => Vec::new(),
    };
    paths.flat_map(|path| read(&path)).collect()
}

#[tokio::test]
#[ignore = "needs PostgreSQL"]
async fn postgresql_accepts_every_constant_statement() {
    let url = new_postgres().await;
    Store::open(std::slice::from_ref(&url)).await.unwrap();
    let mut connection = sqlx::PgConnection::connect(&url).await.unwrap();
    let statements = read_statements(Path::new(env!("CARGO_MANIFEST_DIR")));
    assert!(statements.len() > 250, "only {} statements were found", statements.len());
    let mut refused = Vec::new();
    for (number, sql) in statements.iter().enumerate() {
        let prepare = sqlx::AssertSqlSafe(format!("PREPARE s{number} AS {sql}"));
        if let Err(error) = sqlx::raw_sql(prepare).execute(&mut connection).await {
            refused.push(format!("{sql}: {error}"));
        }
    }
    assert!(refused.is_empty(), "{refused:#?}");
}
