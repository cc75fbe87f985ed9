//! Merged cells. A workbook stores the value in the top left cell only, but displays it for every row of the range.
//!
//! The value is repeated in the first column of each covered row that has other values. It is not repeated across
//! columns, so a merged title remains one cell.

use std::collections::{BTreeMap, HashMap};
use std::error::Error;
use std::io::{BufReader, Cursor};

use calamine::Dimensions;
use quick_xml::events::{BytesStart, Event};
use quick_xml::{Reader, XmlVersion};
use zip::ZipArchive;

/// Fills the rows of a sheet, which must arrive in order.
pub struct Merges {
    /// The last row of each range that spans rows, by its top left cell.
    last_rows: HashMap<(u32, u32), u32>,
    /// The last row and the value of each range that has begun, by column.
    active: BTreeMap<u32, (u32, String)>,
    repeated: Option<((u32, u32), usize)>,
}

impl Merges {
    /// For a sheet with these merged ranges.
    pub fn new(ranges: &[Dimensions]) -> Merges {
        let tall = ranges.iter().filter(|range| range.end.0 > range.start.0);
        let last_rows = tall.map(|range| (range.start, range.end.0)).collect();
        Merges { last_rows, active: BTreeMap::new(), repeated: None }
    }

    /// Adds the merged values that cover `row` to its `cells`.
    pub fn fill(&mut self, row: u32, cells: &mut BTreeMap<u32, String>) {
        self.active.retain(|_, (last, _)| *last >= row);
        for (column, (_, value)) in &self.active {
            cells.entry(*column).or_insert_with(|| {
                self.repeated.get_or_insert(((row, *column), 0)).1 += 1;
                value.clone()
            });
        }
        for (column, value) in cells.iter() {
            if let Some(last) = self.last_rows.get(&(row, *column)) {
                self.active.insert(*column, (*last, value.clone()));
            }
        }
    }

    /// The first cell that was filled, and the number of such cells.
    pub fn repeated(&self) -> Option<((u32, u32), usize)> {
        self.repeated
    }
}

/// The ranges that span rows in an OpenDocument sheet, which calamine does not report.
pub fn of_open_document(bytes: &[u8], sheet: &str) -> Result<Vec<Dimensions>, Box<dyn Error>> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    let mut xml = Reader::from_reader(BufReader::new(archive.by_name("content.xml")?));
    let (mut ranges, mut buffer, mut is_in_sheet) = (Vec::new(), Vec::new(), false);
    let (mut row, mut next_row, mut column) = (0_u32, 0_u32, 0_u32);
    loop {
        buffer.clear();
        let element = match xml.read_event_into(&mut buffer)? {
            Event::Start(element) | Event::Empty(element) => element,
            Event::Eof => return Ok(ranges),
            _ => continue,
        };
        match element.name().0 {
            "table:table" if is_in_sheet => return Ok(ranges),
            "table:table" => is_in_sheet = attribute(&element, "table:name").as_deref() == Some(sheet),
            "table:table-row" if is_in_sheet => {
                (row, column) = (next_row, 0);
                next_row = row.saturating_add(count(&element, "table:number-rows-repeated"));
            }
            "table:table-cell" | "table:covered-table-cell" if is_in_sheet => {
                if let rows @ 2.. = count(&element, "table:number-rows-spanned") {
                    ranges.push(Dimensions {
                        start: (row, column),
                        end: (row.saturating_add(rows - 1), column),
                    });
                }
                column = column.saturating_add(count(&element, "table:number-columns-repeated"));
            }
            _ => {}
        }
    }
}

fn attribute(element: &BytesStart<'_>, name: &str) -> Option<String> {
    let attribute = element.try_get_attribute(name).ok()??;
    Some(attribute.normalized_value(XmlVersion::Implicit1_0).ok()?.into_owned())
}

fn count(element: &BytesStart<'_>, name: &str) -> u32 {
    attribute(element, name).and_then(|count| count.parse().ok()).unwrap_or(1)
}
