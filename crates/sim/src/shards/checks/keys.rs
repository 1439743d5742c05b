//! The history of raw keys, each of which must be linearizable.

use kontiki_lincheck::{
    Checker, History, Operation, Register, RegisterCall, RegisterInput, RegisterOutput, Return, Verdict,
};

/// Number of raw keys.
pub const KEYS: u64 = 24;
/// Stands for a key without a value. All values are different numbers above it.
pub const ABSENT: u64 = 0;
/// Limit of the search for each key.
const STEPS: u64 = 2_000_000;

/// Calls on single keys. A call on a span counts as one for each key.
#[derive(Debug)]
pub struct KeyHistory {
    operations: Vec<Operation<RegisterInput<u64, u64>, RegisterOutput<u64>>>,
    /// Counts events, because many of them have the same virtual time.
    moment: u64,
}

impl Default for KeyHistory {
    fn default() -> KeyHistory {
        let mut history = KeyHistory { operations: Vec::new(), moment: 0 };
        (0..KEYS).for_each(|key| history.add(0, key, RegisterCall::Write(ABSENT), Some(RegisterOutput::Written)));
        history
    }
}

impl KeyHistory {
    /// A moment after everything that has happened.
    pub fn now(&mut self) -> u64 {
        self.moment += 1;
        self.moment
    }

    /// Adds a call that ends now. Without an output it may take effect at any time, or never.
    pub fn add(&mut self, invoke: u64, key: u64, call: RegisterCall<u64>, output: Option<RegisterOutput<u64>>) {
        let time = self.now();
        let result = output.map_or(Return::Unknown, |output| Return::Done { time, output });
        self.operations.push(Operation { client: time, invoke, input: RegisterInput { key, call }, result });
    }

    /// Adds a read that ends now.
    pub fn read(&mut self, invoke: u64, key: u64, value: u64) {
        self.add(invoke, key, RegisterCall::Read, Some(RegisterOutput::Read(Some(value))));
    }

    /// False if the search has reached its limit.
    pub fn check(&self) -> Result<bool, String> {
        let history = History::from_operations(self.operations.clone()).map_err(|error| error.to_string())?;
        match Checker::new(Register::default()).steps(STEPS).check(&history) {
            Verdict::Ok => Ok(true),
            Verdict::Unknown(_) => Ok(false),
            Verdict::Illegal(witness) => Err(witness.to_string()),
        }
    }
}
