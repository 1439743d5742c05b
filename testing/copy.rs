//! Copies a data directory as `rsync` without `--delete` does.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

/// Copies all files over those in `to`, and removes none. Files that vanish meanwhile are skipped.
pub fn copy_over(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    fs::set_permissions(to, from.metadata().unwrap().permissions()).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_over(&entry.path(), &target);
        } else if let Err(error) = fs::copy(entry.path(), target) {
            assert_eq!(error.kind(), ErrorKind::NotFound, "{error}");
        }
    }
}

/// Makes the second pass, and puts the copy in the place of the original.
pub fn finish_move(original: &Path, copy: &Path) {
    copy_over(original, copy);
    fs::remove_dir_all(original).unwrap();
    fs::rename(copy, original).unwrap();
}
