//! A table of contacts, in any encoding and layout.
#![no_main]

use desk_platform::Timestamp;
use desk_records::contacts::import::Sheet;
use desk_records::table::Options;
use mesh_numbers::Purpose;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let options = Options { country: Some("DE".into()), ..Options::default() };
    let Ok(sheet) = Sheet::open(bytes, options, Purpose::Person) else { return };
    for record in sheet.records() {
        let row = sheet.read_contact(&record, Timestamp::from_secs(1_800_000_000));
        assert!(row.profile.phones.iter().all(|it| it.starts_with('+')));
    }
});
