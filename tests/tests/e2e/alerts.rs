//! Each shipped alert fires when it should and only then, names real metrics, and is in the runbook.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use serde_json::json;

use crate::machine::sh;

fn read(file: &str) -> Result<String> {
    Ok(std::fs::read_to_string(tests::root().join(file))?)
}

fn words_after<'a>(text: &'a str, key: &'a str) -> impl Iterator<Item = &'a str> {
    text.split(key).skip(1).filter_map(|rest| rest.split_whitespace().next())
}

/// promtool evaluates every rule in every trial, so the other alerts would cost most of the time.
fn without_other_alerts(rules: &str, alert: &str) -> String {
    let mut is_kept = true;
    let lines = rules.split_inclusive('\n').filter(|line| {
        match line.trim().split_once(": ") {
            Some(("- alert", name)) => is_kept = name == alert,
            Some(("- record" | "- name", _)) => is_kept = true,
            _ => {}
        }
        is_kept
    });
    lines.collect()
}

#[test]
fn each_has_a_case_that_fires_and_one_that_does_not() -> Result<()> {
    let cases: BTreeMap<String, Vec<[String; 3]>> = toml::from_str(&read("tests/alerts.toml")?)?;
    let rules = read("deploy/alerts.yml")?;
    for alert in words_after(&rules, "- alert: ") {
        ensure!(cases.contains_key(alert), "tests/alerts.toml lacks {alert}");
    }
    let dir = tempfile::tempdir()?;
    for (number, (name, case)) in cases.iter().enumerate() {
        let alert = name.split('/').next().unwrap_or_default();
        let mut trials = Vec::new();
        for (column, firing) in [(1, 1), (2, 0)] {
            let series = case.iter().map(|row| json!({ "series": row[0], "values": row[column] }));
            let question = json!({
                "expr": format!("count(ALERTS{{alertname='{alert}',alertstate='firing'}}) or vector(0)"),
                "eval_time": "20m", "exp_samples": [{ "labels": "{}", "value": firing }],
            });
            let series: Vec<_> = series.collect();
            trials.push(
                json!({ "interval": "1m", "input_series": series, "promql_expr_test": [question] }),
            );
        }
        let file = dir.path().join(format!("{alert}.yml"));
        std::fs::write(&file, without_other_alerts(&rules, alert))?;
        let test = json!({ "rule_files": [file], "tests": trials });
        std::fs::write(dir.path().join(format!("{number}.json")), test.to_string())?;
    }
    let shipped = tests::root().join("deploy/alerts.yml");
    sh(&format!("promtool check rules {shipped:?}"))?;
    sh(&format!("promtool test rules {:?}/*.json", dir.path())).map(drop)
}

#[test]
fn each_names_real_metrics_and_paragraphs() -> Result<()> {
    let rules = read("deploy/alerts.yml")?;
    for (page, key) in [("operate/alerts.md", "- alert: "), ("reference/findings.md", "doctor: ")] {
        let runbook = read(&format!("docs/{page}"))?;
        for heading in words_after(&rules, key) {
            assert!(runbook.contains(&format!("### {heading}\n")), "{page} lacks {heading}");
        }
    }
    let known = read("docs/reference/metrics.md")?.replace("_bucket`", "`");
    let lines = rules.lines().filter(|line| !line.contains("labels:"));
    let words = lines.flat_map(|line| line.split(|c: char| !c.is_ascii_lowercase() && c != '_'));
    for name in words.filter(|word| word.starts_with("pop_") || word.starts_with("control_")) {
        let family = name.trim_end_matches("_bucket").trim_end_matches("_count");
        assert!(known.contains(&format!("| `{family}` |")), "there is no metric {name}");
    }
    Ok(())
}
