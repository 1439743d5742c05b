//! Finds the known word that is most similar to a misspelt one.

/// The candidate with the smallest edit distance to `word`, or none if all are too different. If two are equal, the
/// first one.
pub fn nearest<'a>(word: &str, candidates: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    candidates
        .into_iter()
        .map(|candidate| (distance(word, candidate), candidate))
        .min_by_key(|(edits, _)| *edits)
        .filter(|(edits, candidate)| edits * 3 <= candidate.len().max(3))
        .map(|(_, candidate)| candidate)
}

/// What to say about a setting that [resembles](resembles_backup_key) the key for backups.
pub const NOT_THE_BACKUP_KEY: &str = "unknown setting that looks like a misspelling of the backup encryption key \
                                      setting: did you mean \"backup-age-key-file\"?";

/// What to say if that key is set to nothing, as by a variable of a script that has no value.
pub const EMPTY_BACKUP_KEY: &str =
    "the value is empty: specify the key file, or omit the setting to write unencrypted backups";

/// True if an unknown setting was probably meant as the key for backups. If it were ignored, they would be written in the clear.
pub fn resembles_backup_key(name: &str) -> bool {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let has = |words: &[&str]| name.split('-').any(|word| words.contains(&word));
    let is_of_encryption = has(&["age"]) || has(&["backup", "backups"]) && has(&["encryption", "encrypt"]);
    // The word alone can also mean how old a backup is.
    is_of_encryption && has(&["key", "keys", "keyfile", "file", "identity", "recipient", "recipients"])
        || name == "backup-key-file"
        || distance(&name, "backup-age-key-file") <= 2
}

/// Insertions, deletions and replacements that turn one word into the other (Levenshtein), row by row.
fn distance(from: &str, to: &str) -> usize {
    let to: Vec<char> = to.chars().collect();
    let mut row: Vec<usize> = (0..=to.len()).collect();
    for (i, a) in from.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, b) in to.iter().enumerate() {
            let replaced = diagonal + usize::from(a != *b);
            diagonal = row[j + 1];
            row[j + 1] = replaced.min(row[j] + 1).min(diagonal + 1);
        }
    }
    row[to.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slip_of_the_finger_finds_its_word() {
        let words = ["data-dir", "wal-dir", "listen-client-urls", "name"];
        assert_eq!(nearest("datadir", words), Some("data-dir"));
        assert_eq!(nearest("listen-client-url", words), Some("listen-client-urls"));
        assert_eq!(nearest("nmae", words), None);
        assert_eq!(nearest("nam", words), Some("name"));
        assert_eq!(nearest("something-else-entirely", words), None);
        assert_eq!(nearest("file", ["tile", "mile"]), Some("tile"));
    }

    #[test]
    fn distance_counts_edits() {
        assert_eq!(distance("kitten", "sitting"), 3);
        assert_eq!(distance("", "abc"), 3);
        assert_eq!(distance("abc", "abc"), 0);
    }
}
