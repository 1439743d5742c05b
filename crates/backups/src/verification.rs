//! Collects the outcome of reading backups.

/// What a verification has found so far. It continues after a problem, so that the operator sees all of them at once.
#[derive(Debug)]
pub struct Verification<E> {
    /// The number of files that were read.
    pub files: u64,
    pub problems: Vec<E>,
}

impl<E> Default for Verification<E> {
    fn default() -> Verification<E> {
        Verification { files: 0, problems: Vec::new() }
    }
}

impl<E> Verification<E> {
    /// Records the outcome of reading one file. Returns its content if it is intact.
    pub fn file<T>(&mut self, outcome: Result<T, E>) -> Option<T> {
        self.files += 1;
        outcome.map_err(|problem| self.problems.push(problem)).ok()
    }
}
