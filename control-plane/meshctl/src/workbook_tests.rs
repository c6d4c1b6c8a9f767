//! Workbooks as spreadsheet programs and libraries write them.

use std::io::{Cursor, Write as _};

use clap::Parser;
use mesh_host::input::Limit;
use mesh_workbook::{SheetOptions, read};
use meshctl_client::text::RATE_DECK;
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// The number formats of styles 1 and up. The style after them is struck through.
const FORMATS: [&str; 7] = [
    "dd/mm/yyyy",
    "m/d/yy h:mm",
    "[$£-809]#,##0.00;[Red]-0.00",
    "0.0&quot;p&quot;",
    "\\+00\\ 000\\ 0000000",
    "0000",
    "0%",
];

const PARTLY_STRUCK: &str =
    "<r><t>+493023125000</t></r><r><rPr><strike/></rPr><t>+493023125001</t></r>";

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    sheet: SheetOptions,
}

/// Returns a workbook with these settings and sheets, which are named S1, S2 and so on.
pub(crate) fn workbook(settings: &str, sheets: &[&str]) -> Vec<u8> {
    workbook_with_formats(&FORMATS, settings, sheets)
}

fn workbook_with_formats(codes: &[&str], settings: &str, sheets: &[&str]) -> Vec<u8> {
    let each =
        |count: usize, item: &dyn Fn(usize) -> String| (1..=count).map(item).collect::<String>();
    let relation = |id, kind, target: &str| {
        format!("<Relationship Id='r{id}' Type='http://x/relationships/{kind}' Target='{target}'/>")
    };
    let root = relation(0, "officeDocument", "xl/workbook.xml");
    let names = each(sheets.len(), &|n| format!("<sheet name='S{n}' sheetId='{n}' r:id='r{n}'/>"));
    let paths = each(sheets.len(), &|n| relation(n, "worksheet", &format!("worksheets/{n}.xml")));
    let formats = each(codes.len(), &|n| {
        format!("<numFmt numFmtId='{}' formatCode='{}'/>", 200 + n, codes[n - 1])
    });
    let styles = each(codes.len(), &|n| format!("<xf numFmtId='{}'/>", 200 + n));
    let mut parts = vec![
        ("_rels/.rels".to_owned(), format!("<Relationships>{root}</Relationships>")),
        (
            "xl/workbook.xml".into(),
            format!("<workbook>{settings}<sheets>{names}</sheets></workbook>"),
        ),
        ("xl/_rels/workbook.xml.rels".into(), format!("<Relationships>{paths}</Relationships>")),
        (
            "xl/sharedStrings.xml".into(),
            format!(
                "<sst><si><t>{}</t></si><si>{PARTLY_STRUCK}</si><si/></sst>",
                "x".repeat(30_000)
            ),
        ),
        (
            "xl/styles.xml".into(),
            format!(
                "<styleSheet><numFmts>{formats}</numFmts><fonts><font><strike/></font></fonts>\
                 <cellXfs><xf numFmtId='0'/>{styles}<xf fontId='0'/></cellXfs></styleSheet>"
            ),
        ),
    ];
    for (n, sheet) in (1..).zip(sheets) {
        parts.push((format!("xl/worksheets/{n}.xml"), format!("<worksheet>{sheet}</worksheet>")));
    }
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (name, xml) in parts {
        archive.start_file(name, SimpleFileOptions::default()).unwrap();
        archive.write_all(xml.as_bytes()).unwrap();
    }
    archive.finish().unwrap().into_inner()
}

/// Returns a sheet whose cells are separated by `|`: text, numbers as `VALUE@STYLE`, or XML.
pub(crate) fn sheet(rows: &[&str]) -> String {
    let cell = |cell: &str| match cell.split_once('@') {
        _ if cell.starts_with('<') => cell.to_owned(),
        Some((value, style)) => format!("<c s='{style}'><v>{value}</v></c>"),
        None => format!("<c t='inlineStr'><is><t>{cell}</t></is></c>"),
    };
    let row = |row: &&str| format!("<row>{}</row>", row.split('|').map(cell).collect::<String>());
    format!("<sheetData>{}</sheetData>", rows.iter().map(row).collect::<String>())
}

/// The text with `|` for tabs, or what is wrong.
fn text(bytes: &[u8], flags: &str) -> String {
    let flags = Flags::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
    let text = read(bytes, Limit { file_mib: 2, ..RATE_DECK }, &flags.sheet);
    text.map_or_else(|error| format!("{error:#}"), |text| text.replace('\t', "|"))
}

#[test]
fn a_cell_has_its_full_value_and_the_unit_that_it_shows() {
    for (cell, expected) in [
        ("2.8999999999999998E-2@0", "0.029"),
        ("4.93023125E+11@0", "493023125000"),
        ("4.930231250001234E+15@0", "4.93023125000123E+15"),
        ("46418@1", "2027-01-31"),
        ("46418@2", "2027-01-31 00:00:00"),
        ("46418.749999999993@1", "2027-01-31 18:00:00"),
        ("0.01234@3", "£0.01234"),
        ("1.2@4", "1.2p"),
        ("493023125000@5", "+493023125000"),
        ("49@6", "0049"),
        ("0.05@7", "0.05%"),
        ("Rate\n(USD)", "Rate (USD)"),
        ("49\n44", "49; 44"),
        ("\"a\" b", "\"\"\"a\"\" b\""),
        ("<c><f>1/8</f><v>0.125</v></c>", "0.125"),
        ("<c t='e'><f>1/0</f><v>#DIV/0!</v></c>", "#DIV/0!"),
        ("<c t='str'><f>T(1)</f><v/></c>|a", "|a"),
    ] {
        assert_eq!(text(&workbook("", &[&sheet(&[cell])]), ""), format!("{expected}\n"));
    }
    let mac = workbook("<workbookPr date1904='1'/>", &[&sheet(&["44956@1"])]);
    assert_eq!(text(&mac, ""), "2027-01-31\n");
}

#[test]
fn lines_are_rows_and_a_merged_cell_counts_for_each_of_its_rows() {
    let merged = "<mergeCells><mergeCell ref='A3:A4'/><mergeCell ref='C3:C4'/></mergeCells>";
    let sheet = sheet(&["|a", "", "b|c|d", "|e", "|f"]) + merged;
    assert_eq!(text(&workbook("", &[&sheet]), ""), "|a\n\nb|c|d\nb|e|d\n|f\n");
}

#[test]
fn a_merged_cell_replaces_the_old_value_that_it_covers() {
    let sheet =
        sheet(&["a|b", "old|c", "d|e"]) + "<mergeCells><mergeCell ref='A1:A2'/></mergeCells>";
    assert_eq!(text(&workbook("", &[&sheet]), ""), "a|b\na|c\nd|e\n");
}

#[test]
fn the_operator_decides_about_other_sheets_and_hidden_cells() {
    let [a, b, empty] = ["a", "b", ""].map(|cell| sheet(&[cell]));
    assert_eq!(text(&workbook("", &[&empty, &b]), ""), "b\n");
    let two = workbook("", &[&a, &b]);
    assert!(text(&two, "").contains("[\"S1\", \"S2\"]") && text(&two, "").contains("--sheet"));
    assert_eq!(text(&two, "--sheet s2"), "b\n");
    assert!(text(&two, "--sheet S3").contains("no sheet \"S3\""));
    let table = sheet(&["a|b", "c|d"]);
    let row = table.replace("</row><row>", "</row><row hidden='1'>");
    let column = format!("<cols><col min='2' max='2' hidden='true'/></cols>{table}");
    for (sheet, cell, visible) in [(row, "A2", "a|b\n\n"), (column, "B1", "a\nc\n")] {
        let book = workbook("", &[&sheet]);
        assert!(text(&book, "").contains(&format!("cell {cell} is hidden: add --hidden")));
        assert_eq!(text(&book, "--hidden read"), "a|b\nc|d\n");
        assert_eq!(text(&book, "--hidden skip"), visible);
    }
}

#[test]
fn what_cannot_be_trusted_or_is_too_large_is_refused() {
    let long = "<c t='s'><v>0</v></c>";
    let far = "<c r='XFD1'><v>1</v></c>";
    let sparse: Vec<String> = (1..200).map(|n| far.replace("D1", &format!("D{n}"))).collect();
    for (settings, sheet, message) in [
        ("", sheet(&["a", "<c><f>1/8</f><v/></c>"]), "row 2 has a formula without"),
        (
            "<calcPr fullCalcOnLoad='1'/>",
            sheet(&["<c><f>1/8</f><v>0</v></c>"]),
            "row 1 has a formula",
        ),
        ("", sheet(&["a|1@8"]), "cell B1 is struck through"),
        ("", sheet(&["<c r='A2000000'><v>1</v></c>"]), "not a valid .xlsx"),
        ("", sheet(&[&"x".repeat((1 << 17) + 1)]), "not a valid .xlsx"),
        ("", sheet(&[far, far]), "not a valid .xlsx"),
        (
            "",
            sheet(&["a"]) + &" ".repeat(2 << 20),
            "when unpacked: it is larger than the limit of 2",
        ),
        ("", sheet(&[long; 80]), "as text: it is larger than the limit of 2 MiB"),
        ("", sheet(&Vec::from_iter(sparse.iter().map(String::as_str))), "as text: it is larger"),
        ("", sheet(&[&[long; 40].join("|")]), "row 1 is longer than the limit of 1 MiB"),
    ] {
        let found = text(&workbook(settings, &[&sheet]), "");
        assert!(found.contains(message), "{message}: {found:.200}");
    }
    assert!(text(b"PK\x03\x04 cut short", "").contains("not a valid .xlsx"));
}

#[test]
fn a_cell_that_is_partly_struck_through_is_refused_unless_it_is_skipped() {
    let inline = |runs: &str| format!("<c t='inlineStr'><is>{runs}</is></c>");
    let shared = "<c r='D2' t='s'><v>1</v></c>";
    for (cell, name) in [(inline(PARTLY_STRUCK), "B2"), (shared.into(), "D2")] {
        let sheet = sheet(&["a", &format!("b|{cell}")]);
        let found = text(&workbook("", &[&sheet]), "");
        assert!(found.contains(&format!("cell {name} is partly struck through")), "{found}");
        let hidden = sheet.replace("</row><row>", "</row><row hidden='1'>");
        assert_eq!(text(&workbook("", &[&hidden]), "--hidden skip"), "a\n\n");
    }
    let unstruck = inline(
        "<r><rPr><strike val='0'/></rPr><t>a</t></r><r><rPr><strike/></rPr><t> </t></r><r><t>b</t></r>",
    );
    assert_eq!(text(&workbook("", &[&sheet(&[&unstruck, "1@0"])]), ""), "ab\n1\n");
}

#[test]
fn a_number_format_longer_than_any_spreadsheet_writes_is_refused() {
    let with_format = |length: usize| {
        text(&workbook_with_formats(&[&"0".repeat(length)], "", &[&sheet(&["a"])]), "")
    };
    assert_eq!(with_format(255), "a\n");
    assert!(with_format(100_000).contains("not a valid .xlsx"));
}
