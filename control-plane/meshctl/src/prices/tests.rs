//! Price lists in the forms that carriers send.

use clap::Parser;
use meshctl_client::text::{self, Table};
use meshctl_client::values::moment;
use proto::prices::{Amount, Rate};

use super::head::HeaderRow;
use super::sheet::{ParseOptions, read};
use super::survey::Survey;
use crate::workbook_tests::{sheet, workbook};

#[derive(Parser)]
struct Flags {
    #[command(flatten)]
    reading: ParseOptions,
}

/// A line for each rate, or what is wrong.
fn rates(text: &str, flags: &str) -> String {
    rates_of(&Table { text: text.into(), is_workbook: false }, flags)
}

fn rates_of(table: &Table, flags: &str) -> String {
    let flags = Flags::parse_from(["import"].into_iter().chain(flags.split_whitespace()));
    let list = match read(table, &flags.reading) {
        Ok(list) => list,
        Err(error) => return format!("{error:#}"),
    };
    let line = |Rate { prefix, per_minute, terms }| {
        format!(
            "{prefix} {per_minute}+{} {} {}/{} {} {}{}\n",
            Amount(terms.connect_fee),
            list.currency,
            terms.first_seconds,
            terms.next_seconds,
            moment(terms.valid_from_ms.max(list.valid_from_ms)),
            moment(terms.valid_until_ms),
            if terms.blocked { " blocked" } else { "" }
        )
    };
    list.rates().map(line).collect()
}

#[test]
fn every_way_to_write_a_list_gives_the_same_rates() {
    let expected = "4915 0.0125+0.00 EUR 60/1 2027-01-31T00:00:00Z -\n\
                    4916 0.0125+0.00 EUR 60/1 2027-01-31T00:00:00Z -\n";
    let flags = "--currency eur --increment 60/1 --valid-from 2027-01-31";
    for (text, flags) in [
        ("prefix,price\n+49 15,0.0125\n004916,1.25E-2\n4916,0.0125\n", flags),
        (
            "Zone|Peak|Rate\n4915 4916|0.0125|9\n",
            &format!("{flags} --column prefix=zone --column price=peak"),
        ),
        ("Code\tPreis (ct/min)\n4915-4916\t1,25\n", flags),
        ("Ziel;Vorwahl;Preis €/Min;Taktung;Gültig ab\nMobil;4915, 4916;0,0125;60/1;31.01.27\n", ""),
        (
            "Acme Wholesale\nCurrency:,EUR,\nEffective date: Jan 31, 2027\nBilling,60+1\n\n\
             Destination,Dial Codes,Rate per minute\n\"Germany, mobile\",\"4915;4916\",.0125\n\
             All prices are without tax.\n",
            "",
        ),
        (
            "Country Code,City Code(s),Rate,Interval 1,Interval N,Effective Date\n\
             49,15-16,EUR 0.0125,60,1,1/31/2027 12:00:00 AM\n",
            "",
        ),
        (
            "Time zone: Europe/Berlin\nprefix,rate_eur,increment,valid_from\n\
             4915,0.0125,60/1,31-Jan-2027 01:00\n4916,0.0125,60/1,2027-01-31T02:00:00+02:00\n",
            "",
        ),
    ] {
        assert_eq!(rates(text, flags), expected, "{text}");
    }
}

#[test]
fn terms_are_read_and_doubts_are_settled_by_other_rows_or_flags() {
    for (text, flags, message) in [
        ("NPANXX,Rate,Setup fee\n201-555,$0.004,0.01\n", "", "1201555 0.004+0.01 USD 60/60"),
        ("code,rate,valid to\n49,1,2027-01-31\n", "", "- 2027-02-01T00:00:00Z"),
        ("code,rate,valid to\n49,1,9999-12-31\n", "", "- 9999-"),
        ("code,rate,status\n49900,,Blocked\n", "", "- - blocked"),
        ("code,rate,status,effective\n49,,Removed,2027-01-31\n", "", "Z 2027-01-31T00:00:00Z"),
        ("code,rate,status\n49,1,Live\n", "", "49 1.00+"),
        (
            "code,rate,currency,status,effective\n1800,0,USD,1,2027-01-31\n",
            "--status live=1 --status removed=0",
            "1800 0.00+0.00 USD 60/60 2027-01-31T00:00:00Z -\n",
        ),
        ("code;rate\n870;1,250\n49;0,01\n", "", "870 1.25+"),
        (
            "code,rate,status,effective\n49,1,,\n49,,Removed,2027-01-31\n",
            "",
            "49 1.00+0.00 USD 60/60 - 2027-01-31",
        ),
        ("code;rate;currency\n49;1,5;USD cents\n", "", "49 0.015+"),
        ("Currency: USD cents\ncode;rate\n49;1,5\n", "", "49 0.015+"),
        ("code;rate\n870;1.250\n", "--decimal-mark ,", "870 1250.00+"),
        ("code,rate,effective\n49,1,01/02/2027\n44,1,13/01/2027\n", "", "2027-02-01"),
        ("code,rate,effective\n49,1,01/02/2027\n", "--date-order mdy", "2027-01-02"),
        ("code,rate\n49,1\n49,3\n49,2\n", "--highest", "49 3.00+"),
    ] {
        let found = rates(text, &format!("--currency USD {flags}"));
        assert!(found.contains(message), "{text}: {found}");
    }
}

#[test]
fn a_removed_rate_ends_at_once_unless_it_has_a_price_and_a_real_end_date() {
    for (price, until, end) in [
        ("", "9999-12-31", "2027-01-31"),
        ("", "2027-06-30", "2027-01-31"),
        ("0.5", "2099-12-31", "2027-01-31"),
        ("0.5", "2027-06-30", "2027-07-01"),
    ] {
        let text = format!(
            "Prefix,Rate,Currency,Status,Effective Date,End Date\n\
             49,{price},EUR,Removed,2027-01-31,{until}\n"
        );
        let found = rates(&text, "");
        assert!(found.ends_with(&format!("Z {end}T00:00:00Z\n")), "{text}: {found}");
    }
}

#[test]
fn a_column_without_a_word_is_named_by_its_sign_or_its_position() {
    for flags in ["--column price=€", "--column price=column2"] {
        assert_eq!(rates("Prefix,€\n49,1\n", flags), "49 1.00+0.00 EUR 60/60 - -\n", "{flags}");
    }
}

#[test]
fn what_is_wrong_or_ambiguous_names_line_and_fix() {
    for (text, message) in [
        ("49,0.01\n", "--column prefix"),
        ("code,rate/sec\n49,0.01\n", "--column price"),
        ("code,rate,price\n49,1,2\n", "mean the same"),
        ("44,1\ncode,rate\n49,1\n", "line 1: there is a rate above"),
        ("code,rate\n", "no rates"),
        ("code,rate\n49,$1\n", "--currency"),
        ("code,rate\n49,€1\n44,£1\n", "EUR and GBP"),
        ("code,rate\n49,0,01\n", "line 2: a cell is split"),
        ("code,rate,note\n49,0,01\n", "line 2: a cell is split"),
        ("code,rate,note\n49,1,\"a\n44,1,b\n", "line 2: a quote"),
        ("name,code,rate\nUK;44;1\n", "line 2: "),
        ("code,rate\n\n49,\n", "line 3: \"\" is not a price"),
        ("code,rate\n49,-1\n", "is not a price"),
        ("code;rate\n49;1,250\n", "--decimal-mark"),
        ("code;rate\n49,151;1\n", "is not a prefix"),
        ("code;rate\n49-89;1\n", "is not a prefix"),
        ("code;rate\n4.9151E+11;1\n", "is not a prefix"),
        ("code;rate\n030;1\n", "is national"),
        ("cc;code;rate\n49;30;1\n", "--column area"),
        ("cc;area code;rate\n49;4930;1\n44;44;1\n", "--column prefix"),
        ("code,rate,billing\n49,1,1-Jan\n", "is not an increment"),
        ("code,rate,effective\n49,1,01/02/2027\n", "--date-order"),
        ("code,rate,effective\n49,1,46418\n", "is not a date"),
        ("code,rate\n49,1\n49,2\n", "line 3: +49 has another rate in line 2"),
    ] {
        let found = rates(text, "");
        assert!(found.contains(message), "{text}: {found}");
    }
}

#[test]
fn what_may_affect_a_price_is_refused_until_a_flag_settles_it() {
    for (text, refusal, flags, expected) in [
        ("Prices in pence\ncode,rate\n44,1.2\n", "line 1: ", "--ignore-lines 1", "--price-unit"),
        (
            "All prices are in pence\ncode,rate\n44,1.2\n",
            "--price-unit cents",
            "--ignore-lines 1 --price-unit cents",
            "44 0.012+",
        ),
        (
            "Ceny w groszach\ncode,rate\n48,1\n",
            "--ignore-lines 1",
            "--ignore-lines 1-2",
            "48 1.00+",
        ),
        ("Acme\nUnit,Paise\ncode,rate\n91,1\n", "line 2: ", "--ignore-lines 2", "91 1.00+"),
        ("code,rate\n49,1\nCeased\n44,1\n", "line 3: ", "--ignore-lines 3", "44 1.00+"),
        (
            "Minimum: 30\nBilling: 1\ncode,rate\n49,1\n",
            "--minimum",
            "--ignore-lines 1 --minimum 30",
            " 30/1 ",
        ),
        (
            "code,rate\n49,1\nValid until 31 Jan 2027. Setup costs 0.02\n",
            "--valid-until",
            "--ignore-lines 3 --valid-until 2027-01-31 --connect-fee 0.02",
            "1.00+0.02 USD 60/60 - 2027-02-01",
        ),
        ("code,rate,status\n49,0,Ceased\n", "--status", "--status blocked=ceased", "- blocked"),
        ("code,rate,status\n49,1,D\n", "line 2: status \"D\"", "--status live=D", "- -\n"),
        ("code,rate,Mindest\n49,1,30\n", "--column", "--column first=Mindest", " 30/60 "),
        ("code,rate,Min. Price\n49,1,1\n", "--column", "--column ignore=MinPrice", "49 1.00+"),
        ("code,rate,fee/min\n49,1,2\n", "--column", "--column ignore=fee/min", "1.00+0.00"),
        ("code,rate,Price N\n49,1,1\n44,1,2\n", "line 3: ", "--column ignore=PriceN", "44 1.00+"),
        ("code,,rate\n49,x,1\n", "\"column 2\"", "--column ignore=column2", "49 1.00+"),
        (
            "country,code,rate\n49,30,1\n",
            "--column",
            "--column country=country --column area=code",
            "4930 ",
        ),
        ("code,area code,rate\n49,30,1\n", "--column", "--column country=code", "4930 "),
        ("name,code,rate\nTotal,93,2\n", "--column", "--column ignore=name", "93 2.00+"),
        ("name,code,rate\nUK withdrawn,44,0\n", "--column", "--column ignore=name", "44 0.00+"),
        (
            "description,code,rate\nUK Premium - pence per call,449,50\n",
            "--column",
            "--column ignore=description",
            "449 50.00+",
        ),
        ("name,code,rate\nUK (closed),44,0\n", "--column", "--column ignore=name", "44 0.00+"),
        (
            "code,rate,currency\n44,1,p\n",
            "--price-unit",
            "--column ignore=currency --price-unit cents",
            "44 0.01+",
        ),
        ("code,rate (p)\n44,1\n", "--column", "--column price=rate(p)", "--price-unit"),
        ("code,rate ct,setup\n49,1,2\n", "--price-unit", "--price-unit main", "0.01+2.00"),
        ("code,rate,billing (min)\n49,1,1\n", "seconds", "--column ignore=billingmin", " 60/60 "),
    ] {
        let found = rates(text, "--currency USD");
        assert!(found.contains(refusal) && !found.contains(" USD "), "{text}: {found}");
        let found = rates(text, &format!("--currency USD {flags}"));
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn units_dates_and_minimums_are_not_lost() {
    for (text, expected) in [
        ("code,Rate (¢/min),currency\n44,1.2,USD\n", "44 0.012+"),
        ("code,rate,currency\n44,1.2,GBp\n", "44 0.012+0.00 GBP"),
        ("Currency:,USD,,Effective Date:,2027-01-15\ncode,rate\n44,1\n", "USD 60/60 2027-01-15"),
        ("Effective: 2027-01-15\nEffective: 2027-02-15\ncode,rate\n44,€1\n", "line 2: "),
        ("code,rate,Min. Duration (sec),Increment (sec)\n55,€1,30,6\n", " 30/6 "),
        ("code,rate,billing,effective\n49,€1,0/60/1,ASAP\n", " 60/1 - -"),
        ("code,rate,billing\n49,€1,5/60/1\n", "is not an increment"),
        ("sep=;\ncode;rate\n49;€1\ncode;rate\n44;€2\n", "44 2.00+"),
        ("code,\"rate\n(p)\"\n44,£1\n", "line 1: a column name has a line break"),
        ("code;rate\n61 38,39;€1\n", "country code only once"),
        ("code;rate\n6138, 39;€1\n", "country code only once"),
        ("code;rate\n+61 38, +39;€1\n", "39 1.00+"),
        ("code;rate\n61 38, 61 39;€1\n", "6139 1.00+"),
        ("code;rate\n49 151-159;€1\n", "is not a prefix"),
        ("code;rate\n49 151 152;€1\n", "is not a prefix"),
        ("code;rate\n1-201-555;€1\n", "1201555 1.00+"),
    ] {
        let found = rates(text, "");
        assert!(found.contains(expected), "{text}: {found}");
    }
}

#[test]
fn a_workbook_gives_the_same_rates_as_its_csv() {
    let read = |rows: &[&str]| {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, workbook("", &[&sheet(rows)])).unwrap();
        rates_of(
            &text::read_table(file.path(), text::RATE_DECK, None, &<_>::default()).unwrap(),
            "",
        )
    };
    let head = "Destination|Dial\ncode|Rate|Effective";
    assert_eq!(
        read(&["Acme, Inc.", head, "A, \"B\"|870@0|1.125@3|46418@1", "C|49\n44|1.25E-2@3"]),
        rates("code,rate,effective\n870,£1.1250,2027-01-31\n49;44,0.0125,\n", "")
    );
    assert!(read(&[head, "A|44@0|1.2@4"]).contains("line 2: \"1.2p\" is not a price"));
    assert!(read(&[head, "A|44@0|0.5@3", "B|870@0|1,250"]).contains("--decimal-mark"));
}

#[test]
fn a_cell_of_wide_ranges_is_counted_and_not_expanded() {
    let ranges: Vec<_> = (49_000..49_060).map(|n| format!("{n}0000-{n}9999")).collect();
    let found = rates(&format!("code;rate\n44;1\n{};1\n", ranges.join(",")), "");
    let expected = "line 3 names 600000 prefixes, but a rate deck holds at most 500000 rates";
    assert!(found.starts_with(expected), "{found}");
}

#[test]
fn a_deck_is_refused_at_the_row_that_passes_the_limit_however_many_follow() {
    let refusal = |rows: u32, row: fn(u32) -> String| {
        let text = format!("code,rate,effective\n{}", (0..rows).map(row).collect::<String>());
        let head = HeaderRow::find(&text, &[]).unwrap();
        Survey::of(&text, &head, 20).err().map(|error| error.to_string()).unwrap_or_default()
    };
    let prefixes: fn(u32) -> String = |n| format!("49{n},1,\n");
    let dates: fn(u32) -> String = |n| format!("49,1,{}-01-31\n", 2027 + n);
    let repeats: fn(u32) -> String = |_| "4910-4919,1,\n".into();
    for (row, expected) in [
        (prefixes, "line 22: a rate deck holds at most 20 rates"),
        (dates, "line 22: a rate deck holds at most 20 rates"),
        (repeats, "line 22: a rate deck names at most 200 prefixes"),
    ] {
        assert_eq!(refusal(20, row), "");
        assert!(refusal(100, row).starts_with(expected), "{}", refusal(100, row));
        assert_eq!(refusal(1_000, row), refusal(100, row));
    }
}
