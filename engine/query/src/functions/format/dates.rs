//! The `%t` conversions of `format`, in English and UTC.

use annals_edn::instant::civil_from_days;

use crate::functions::methods::DAY_MS;

const MONTHS: [&str; 12] = [
    "January",
    "February",
    "March",
    "April",
    "May",
    "June",
    "July",
    "August",
    "September",
    "October",
    "November",
    "December",
];
/// Starts with the weekday of 1970-01-01.
const WEEKDAYS: [&str; 7] = ["Thursday", "Friday", "Saturday", "Sunday", "Monday", "Tuesday", "Wednesday"];

/// Formats an instant for the conversion `%t` followed by `letter`; `None` for an unknown letter.
pub(in crate::functions) fn field(letter: char, ms: i64) -> Option<String> {
    let (days, in_day) = (ms.div_euclid(DAY_MS), ms.rem_euclid(DAY_MS));
    let (year, month, day) = civil_from_days(days);
    let (hour, minute, second) = (in_day / 3_600_000, in_day / 60_000 % 60, in_day / 1000 % 60);
    let (month_name, weekday) = (MONTHS[month as usize - 1], WEEKDAYS[days.rem_euclid(7) as usize]);
    let (clock_hour, short_year) = ((hour + 11) % 12 + 1, year.rem_euclid(100));
    Some(match letter {
        'F' => format!("{year:04}-{month:02}-{day:02}"),
        'D' => format!("{month:02}/{day:02}/{short_year:02}"),
        'T' => format!("{hour:02}:{minute:02}:{second:02}"),
        'R' => format!("{hour:02}:{minute:02}"),
        'Y' => format!("{year:04}"),
        'y' => format!("{short_year:02}"),
        'm' => format!("{month:02}"),
        'B' => month_name.to_owned(),
        'b' | 'h' => month_name[..3].to_owned(),
        'd' => format!("{day:02}"),
        'e' => day.to_string(),
        'j' => format!("{:03}", (0..).take_while(|back| civil_from_days(days - back).0 == year).count()),
        'A' => weekday.to_owned(),
        'a' => weekday[..3].to_owned(),
        'H' => format!("{hour:02}"),
        'k' => hour.to_string(),
        'I' => format!("{clock_hour:02}"),
        'l' => clock_hour.to_string(),
        'p' => if hour < 12 { "am" } else { "pm" }.to_owned(),
        'M' => format!("{minute:02}"),
        'S' => format!("{second:02}"),
        'L' => format!("{:03}", in_day % 1000),
        's' => (ms / 1000).to_string(),
        'Q' => ms.to_string(),
        'z' => "+0000".to_owned(),
        'Z' => "UTC".to_owned(),
        _ => return None,
    })
}
