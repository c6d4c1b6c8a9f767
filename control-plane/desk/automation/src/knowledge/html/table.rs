//! Lays out an HTML table as the rows of a Markdown table, which has no merged cells.

use super::tree::{Element, Node, is_one_of};

const COLUMN_SPAN_MAX: usize = 50;

/// Returns the rows, unless it only arranges other content, or has some that no cell of Markdown can hold.
pub(super) fn find_rows(table: &Element) -> Option<Vec<&Element>> {
    let groups = table.elements().filter(|it| is_one_of(&it.name, "thead tbody tfoot"));
    let groups = Vec::from_iter(groups.chain([table]));
    let rows = Vec::from_iter(
        table
            .elements()
            .flat_map(|it| if it.name == "tr" { vec![it] } else { it.elements().collect() })
            .filter(|it| it.name == "tr"),
    );
    let is_regular = groups.iter().all(|it| has_only(it, "caption colgroup thead tbody tfoot tr"))
        && rows.iter().all(|row| has_only(row, "td th"))
        && rows.iter().any(|row| row.elements().count() > 1)
        && !table.contains(|name| name == "table" || name == "pre");
    is_regular.then_some(rows)
}

fn has_only(parent: &Element, names: &str) -> bool {
    parent.children.iter().all(|node| match node {
        Node::Text(text) => text.trim().is_empty(),
        Node::Element(it) => is_one_of(&it.name, names) || it.name == "col",
    })
}

/// Many editors write headings as cells in bold.
pub(super) fn has_headings(table: &Element, first_row: &Element) -> bool {
    let is_bold = |cell: &Element| cell.contains(|name| name == "b" || name == "strong");
    let is_heading = |it: &Element| it.name == "th" || is_bold(it) || it.text().trim().is_empty();
    table.elements().any(|it| it.name == "thead") || first_row.elements().all(is_heading)
}

/// Repeats a merged cell in each of its places, so that no value moves to another column.
#[derive(Default)]
pub(super) struct Grid {
    pub(super) rows: Vec<Vec<String>>,
    /// By column: the text of the last cell, and how many further rows it covers.
    above: Vec<(String, usize)>,
}

impl Grid {
    /// `room` is how many bytes may still be written. When it is used up, the article is too long.
    pub(super) fn push_row(&mut self, cells: Vec<(&Element, String)>, room: &mut usize) {
        let span = |cell: &Element, name| cell.attribute(name).parse().unwrap_or(1_usize).max(1);
        let mut cells = cells.iter().flat_map(|(cell, text)| {
            let columns = span(cell, "colspan").min(COLUMN_SPAN_MAX);
            std::iter::repeat_n((text, span(cell, "rowspan") - 1), columns)
        });
        let mut row = Vec::new();
        while *room > 0 {
            let column = row.len();
            let is_covered_later = || self.above.iter().skip(column).any(|(_, rows)| *rows > 0);
            let place = match self.above.get(column) {
                Some((text, rows @ 1..)) => (text.clone(), rows - 1),
                _ => match cells.next() {
                    Some((text, rows)) => (text.clone(), rows),
                    None if is_covered_later() => (String::new(), 0),
                    None => break,
                },
            };
            *room = room.saturating_sub(place.0.len() + 3);
            row.push(place.0.clone());
            match self.above.get_mut(column) {
                Some(above) => *above = place,
                None => self.above.push(place),
            }
        }
        self.rows.push(row);
    }

    pub(super) fn to_markdown(&self, has_headings: bool) -> String {
        let width = self.above.len();
        let mut rows = self.rows.iter().filter(|row| !row.is_empty());
        let mut headings = has_headings.then(|| rows.next().cloned()).flatten().unwrap_or_default();
        headings.resize(width, String::new());
        let head = [headings, vec!["---".to_owned(); width]];
        let lines = head.iter().chain(rows).map(|row| format!("| {} |", row.join(" | ")));
        Vec::from_iter(lines).join("\n")
    }
}
