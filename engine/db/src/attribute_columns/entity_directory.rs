//! A direct-address table from an entity id or reference to its first line. Entity ids are dense, so a lookup is one
//! array access instead of a search. Uses about 4 to 32 bytes per line.

use std::ops::Range;

/// Maximum size of the id range per line.
const SPREAD: u64 = 8;
/// Below this many lines, a search is just as fast.
const MIN_LINES: usize = 64;

/// The first line of each word of a sorted column.
#[derive(Debug)]
pub(crate) struct EntityDirectory {
    /// the smallest word
    first: u64,
    /// indexed by `word - first`: the number of lines before the word; one extra entry marks the end
    lines: Box<[u32]>,
}

impl EntityDirectory {
    /// Builds the directory of ascending `words`; `None` if they are too few or too sparse. O(lines).
    pub(crate) fn new(words: &[u64]) -> Option<EntityDirectory> {
        let (first, last) = (*words.first()?, *words.last()?);
        let span = last.checked_sub(first)?;
        if words.len() < MIN_LINES || span / SPREAD > words.len() as u64 {
            return None;
        }
        let mut lines = vec![0; span as usize + 2];
        words.iter().zip(1..).for_each(|(word, end)| lines[(word - first) as usize + 1] = end);
        let mut before = 0;
        for line in &mut lines {
            before = before.max(*line);
            *line = before;
        }
        Some(EntityDirectory { first, lines: lines.into() })
    }

    /// The lines of `word`. O(1).
    #[inline]
    pub(crate) fn lines(&self, word: u64) -> Range<u32> {
        let distance = usize::try_from(word.wrapping_sub(self.first)).unwrap_or(usize::MAX);
        match self.lines.get(distance..) {
            Some(&[start, end, ..]) => start..end,
            _ => 0..0,
        }
    }

    /// Returns every line of each of `words`, and appends the index of its word, counted from `first`, to `numbers`.
    ///
    /// `AHEAD` lines are written unconditionally for each word, and the next word overwrites the surplus: a branch on
    /// the line count would be mispredicted for most words.
    pub(crate) fn find<const AHEAD: usize>(
        &self,
        words: &[u64],
        first: u32,
        numbers: &mut Vec<u32>,
    ) -> Vec<u32> {
        let count: usize = words.iter().map(|word| self.lines(*word).len()).sum();
        let (known, mut lines, mut at) = (numbers.len(), vec![0; count + AHEAD], 0);
        numbers.resize(known + count + AHEAD, 0);
        let new = &mut numbers[known..];
        for (word, number) in words.iter().zip(first..) {
            let (found, mut done) = (self.lines(*word), 0);
            loop {
                new[at + done..][..AHEAD].copy_from_slice(&[number; AHEAD]);
                for (i, line) in lines[at + done..][..AHEAD].iter_mut().enumerate() {
                    *line = found.start + (done + i) as u32;
                }
                done += AHEAD;
                if done >= found.len() {
                    break;
                }
            }
            at += found.len();
        }
        numbers.truncate(known + count);
        lines.truncate(count);
        lines
    }

    /// Memory use, in bytes.
    pub(crate) fn weight(&self) -> usize {
        self.lines.len() * 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_lines_of_what_is_there() {
        let words: Vec<u64> = (0..500).map(|i| (1 << 42) + i / 3 * 2).collect();
        let directory = EntityDirectory::new(&words).expect("they lie close together");
        for word in (1 << 42) - 2..(1 << 42) + 400 {
            let lines: Vec<u32> = (0..500).filter(|line| words[*line as usize] == word).collect();
            assert_eq!(Vec::from_iter(directory.lines(word)), lines);
            let mut numbers = vec![3];
            assert_eq!(directory.find::<2>(&[0, word, u64::MAX], 7, &mut numbers), lines);
            assert_eq!(numbers, [vec![3], vec![8; lines.len()]].concat());
        }
    }

    #[test]
    fn what_lies_far_apart_is_left_to_a_search() {
        let words: Vec<u64> = (0..500).map(|i| i * 9).collect();
        assert!(EntityDirectory::new(&words).is_none() && EntityDirectory::new(&[]).is_none());
    }
}
