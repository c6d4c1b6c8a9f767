//! Turns the bytes of a file into delimited text.

use std::io::{self, Cursor};

use anyhow::{Context as _, Error, Result, bail};
use desk_platform::error::{Refusal, invalid, refusal};
use encoding_rs::Encoding;
use mesh_host::input::Limit;
use mesh_host::text::Malformed;
use mesh_web::Problem;
use mesh_workbook::{Hidden, OptionError, SheetOptions};
use zip::ZipArchive;

use super::Options;

pub const LIMIT: Limit =
    Limit { file_mib: 256, line_mib: 1, fix: "split it, and import one part after the other" };
const UNZIPPED: Limit = Limit { file_mib: 64, ..LIMIT };

/// The encodings in which Windows saves text, where that is not Windows-1252.
const ENCODINGS: [(&str, &str); 13] = [
    ("gbk", "CN"),
    ("big5", "HK MO TW"),
    ("shift_jis", "JP"),
    ("euc-kr", "KR"),
    ("windows-874", "TH"),
    ("windows-1250", "AL BA CZ HR HU PL RO SI SK"),
    ("windows-1251", "BG BY KG KZ MK RU UA"),
    ("windows-1253", "CY GR"),
    ("windows-1254", "AZ TR"),
    ("windows-1255", "IL"),
    ("windows-1256", "AE BH EG IQ IR JO KW LB OM QA SA"),
    ("windows-1257", "EE LT LV"),
    ("windows-1258", "VN"),
];

/// No word of a Western language has so many characters beyond ASCII in a row.
const GARBLED_CHARS: usize = 4;

pub(super) struct Decoded {
    pub(super) text: String,
    /// `None` for a workbook.
    pub(super) encoding: Option<&'static str>,
    pub(super) notes: Vec<String>,
}

pub(super) fn decode(bytes: &[u8], options: &Options) -> Result<Decoded> {
    let decode = || {
        let unzipped = unzip(bytes)?;
        let bytes = unzipped.as_deref().unwrap_or(bytes);
        match mesh_workbook::is_workbook(bytes) {
            true => read_workbook(bytes, options),
            false => read_text(bytes, options),
        }
    };
    decode().map_err(|error| if error.is::<Refusal>() { error } else { explain(&error) })
}

/// Names the option that settles an error as the problem's field.
fn explain(error: &Error) -> Error {
    let (field, why) = match error.downcast_ref() {
        Some(OptionError::UnknownSheet { wanted, all }) => {
            ("sheet", format!("it has no sheet {wanted:?}: set sheet to one of {all:?}"))
        }
        Some(OptionError::SeveralSheets(all)) => {
            let fix = "check whether the others affect the one that you need, and set sheet";
            ("sheet", format!("it has the sheets {all:?}: {fix}"))
        }
        // The outermost context names the sheet.
        Some(OptionError::HiddenCell(cell)) => {
            let fix = "set skip_hidden to true or false";
            ("skip_hidden", format!("{error}: cell {cell} is hidden: {fix}"))
        }
        None if is_malformed(error) => ("encoding", format!("{error}, or set encoding")),
        None => ("", format!("{error:#}")),
    };
    unreadable(field, &why)
}

fn is_malformed(error: &Error) -> bool {
    error.downcast_ref().and_then(io::Error::get_ref).is_some_and(|it| it.is::<Malformed>())
}

fn unreadable(field: &str, why: &str) -> Error {
    refusal(Problem::invalid(field, format!("the file cannot be read: {why}")))
}

/// Returns the one file of an archive that is not itself a workbook.
fn unzip(bytes: &[u8]) -> Result<Option<Vec<u8>>> {
    if !mesh_workbook::is_workbook(bytes) {
        return Ok(None);
    }
    let mut archive = ZipArchive::new(Cursor::new(bytes)).context("it is damaged")?;
    let names = archive.file_names().map(|name| Ok(name?.to_string()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    if names.iter().any(|name| name.starts_with("xl/") || name == "mimetype") {
        return Ok(None);
    }
    names.retain(|name| !name.ends_with('/') && !name.starts_with("__MACOSX/"));
    let [name] = names.as_slice() else {
        bail!("the archive has {} files: unpack it, and import each", names.len())
    };
    Ok(Some(UNZIPPED.read_from(archive.by_name(name)?).context("when unpacked")?))
}

fn read_workbook(bytes: &[u8], options: &Options) -> Result<Decoded> {
    let hidden = options.skip_hidden.map(|skips| if skips { Hidden::Skip } else { Hidden::Read });
    let options = SheetOptions { sheet: options.sheet.clone(), hidden, keeps_line_breaks: true };
    let text = mesh_workbook::read(bytes, LIMIT, &options)?;
    Ok(Decoded { text, encoding: None, notes: Vec::new() })
}

fn find_encoding(label: &str) -> Option<&'static Encoding> {
    Encoding::for_label_no_replacement(label.as_bytes())
}

/// Returns the encoding of the country, for text that is neither UTF-8 nor UTF-16.
fn suggest_encoding(bytes: &[u8], country: &str) -> Option<&'static Encoding> {
    let (label, _) = ENCODINGS.iter().find(|(_, all)| all.split(' ').any(|it| it == country))?;
    let is_utf16 = bytes.iter().take(4_096).any(|byte| *byte == 0);
    // Most of a damaged file in UTF-8 is still valid, but only accidents are in another encoding.
    let (valid, broken) = bytes.utf8_chunks().fold((0, 0), |(valid, broken), chunk| {
        let beyond_ascii = chunk.valid().chars().filter(|c| !c.is_ascii()).count();
        (valid + beyond_ascii, broken + chunk.invalid().len())
    });
    find_encoding(label).filter(|_| !is_utf16 && broken > 0 && 2 * broken >= valid)
}

fn looks_garbled(text: &str) -> bool {
    let is_word =
        |run: &str| run.chars().count() >= GARBLED_CHARS && run.contains(char::is_alphabetic);
    text.split(|c: char| c.is_ascii()).any(is_word)
}

fn read_text(bytes: &[u8], options: &Options) -> Result<Decoded> {
    let unknown = || invalid("encoding", "must be like windows-1250, shift_jis or gbk");
    let named = options.encoding.as_deref().map(|label| find_encoding(label).ok_or_else(unknown));
    let stated = Encoding::for_bom(bytes).map(|(encoding, _)| encoding).or(named.transpose()?);
    let country = options.country.as_deref().filter(|_| stated.is_none());
    let suggested = country.and_then(|country| suggest_encoding(bytes, country));
    let decoded = mesh_host::text::decode(bytes, stated.or(suggested))?;
    let guessed = decoded.guessed_at.map(|_| encoding_rs::WINDOWS_1252);
    if guessed.is_some() && looks_garbled(&decoded.text) {
        let why = "it is neither UTF-8 nor Windows-1252: set encoding, such as gbk or windows-1251";
        return Err(unreadable("encoding", why));
    }
    if decoded.text.trim_start().starts_with("<?xml") {
        bail!("it is XML: save or download it as CSV or flat text");
    }
    let note = |encoding: &'static Encoding| {
        let name = encoding.name();
        format!("the file is not UTF-8, so it is read as {name}; if it is not that, set encoding")
    };
    let unicode = if bytes.iter().take(2).any(|byte| *byte == 0) { "UTF-16" } else { "UTF-8" };
    Ok(Decoded {
        text: decoded.text,
        encoding: Some(stated.or(suggested).or(guessed).map_or(unicode, Encoding::name)),
        notes: Vec::from_iter(suggested.or(guessed).map(note)),
    })
}
