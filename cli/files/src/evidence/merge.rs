//! Combines the evidence of consecutive parts of a file, so that the parts can be examined in parallel.

use super::{Column, Columns, Either, FitCount, Lists, Size};

impl Columns {
    /// Adds the columns of the records that follow.
    pub(crate) fn append(&mut self, later: Columns) {
        self.records += later.records;
        for (name, column) in later.list {
            let place = self.place(&name);
            self.list[place].1.append(column);
        }
    }
}

impl Column {
    fn append(&mut self, later: Column) {
        self.values += later.values;
        self.many |= later.many;
        self.longs += later.longs;
        self.doubles += later.doubles;
        self.bools += later.bools;
        self.texts += later.texts;
        self.first_text = self.first_text.take().or(later.first_text);
        self.records += later.records;
        self.truth.append(later.truth);
        self.uuids.append(later.uuids);
        self.numbers.append(later.numbers);
        self.sizes.iter_mut().zip(later.sizes).for_each(|(size, later)| size.append(later));
        self.dates.append(later.dates);
        self.inner.append(later.inner);
        self.lists.append(&later.lists);
        self.order.has_several |= later.order.has_several;
        self.order.has_null |= later.order.has_null;
        self.order.differs_as_text |= later.order.differs_as_text;
        self.order.differs_as_numbers |= later.order.differs_as_numbers;
        self.has_likely_date |= later.has_likely_date;
        self.has_local_times |= later.has_local_times;
        self.first_plain = self.first_plain.take().or(later.first_plain);
        self.below_millis = self.below_millis.take().or(later.below_millis);
        self.addresses += later.addresses;
        self.codes += later.codes;
        self.plain_longs += later.plain_longs;
        self.letters += later.letters;
        self.arrays += later.arrays;
        self.has_comma |= later.has_comma;
        self.last = 0;
    }
}

impl FitCount {
    fn append(&mut self, later: FitCount) {
        self.fits += later.fits;
        self.misfits += later.misfits;
        self.misfit = self.misfit.take().or(later.misfit);
    }
}

impl Either {
    fn append(&mut self, later: Either) {
        self.ways.iter_mut().zip(later.ways).for_each(|(way, later)| way.append(later));
        self.differs = self.differs.take().or(later.differs);
    }
}

impl Size {
    fn append(&mut self, later: Size) {
        self.fractions |= later.fractions;
        self.beyond_long |= later.beyond_long;
        self.beyond_double |= later.beyond_double;
        self.beyond_float |= later.beyond_float;
    }
}

impl Lists {
    fn append(&mut self, later: &Lists) {
        let differs = self.longest > 0 && later.longest > 0 && self.longest != later.longest;
        self.lengths_differ |= later.lengths_differ || differs;
        self.longest = self.longest.max(later.longest);
        self.in_tuples += later.in_tuples;
        self.has_misfit |= later.has_misfit;
        self.has_repeats |= later.has_repeats;
        self.is_nested |= later.is_nested;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::json;

    #[test]
    fn the_parts_of_a_file_give_the_evidence_of_the_whole() {
        let values = r#"1|1.5|true|"t"|"1,5"|"1.234"|"12E34"|"01/02/2026"|"2026-01-02 03:04:05.6789"|"1.2.3.4"|"x"|[1,2]|[1,1,3]|
            [1]|{"a":1}|{"b":"y"}|123456789012345678901|"9fd3b1c0-0000-4000-8000-000000000000""#;
        let values: Vec<&str> = values.split('|').collect();
        for seed in annals_seeds::seeds(0..200) {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut record = || {
                let text = format!("{{\"{}\": {}}}", random.char('a'..='b'), random.choice(&values).unwrap());
                json::record(&text).unwrap().unwrap()
            };
            let records: Vec<_> = (0..8).map(|at| (at, record())).collect();
            let examined = |parts: std::slice::Chunks<'_, (usize, crate::Record)>| {
                let mut all = Columns::default();
                for part in parts {
                    let mut columns = Columns::default();
                    part.iter().for_each(|(at, record)| columns.take(*at, record));
                    all.append(columns);
                }
                format!("{all:?}")
            };
            assert_eq!(examined(records.chunks(3)), examined(records.chunks(8)), "seed {seed}");
        }
    }
}
