//! Repeats calls for as long as that is safe.

use crate::call_error::CallError;
use crate::typed::group::Group;
use crate::typed::machine::StateMachine;

#[allow(unnameable_types, reason = "that is what seals the trait")]
mod sealed {
    use crate::call_error::CallError;
    use crate::typed::reply::ProposeError;

    #[diagnostic::on_unimplemented(message = "`retry` needs a call that fails with `CallError` or `ProposeError`")]
    pub trait CallOrProposeError: From<CallError> {
        /// Returns `Err` for a rejection.
        fn into_call_error(self) -> Result<CallError, Self>;
    }

    impl CallOrProposeError for CallError {
        fn into_call_error(self) -> Result<CallError, Self> {
            Ok(self)
        }
    }

    impl<E> CallOrProposeError for ProposeError<E> {
        fn into_call_error(self) -> Result<CallError, Self> {
            match self {
                ProposeError::Call(error) => Ok(error),
                ProposeError::Rejected(_) => Err(self),
            }
        }
    }
}

/// Once an attempt may have been executed, no later error may claim that the command has had no effect.
pub fn after_attempt(error: CallError) -> CallError {
    // A cancellation applies to all attempts.
    if error.may_have_taken_effect() || matches!(error, CallError::Cancelled { .. }) {
        error
    } else if error.is_retryable() {
        CallError::Unresolved
    } else {
        CallError::Unknown
    }
}

/// # Retries
impl<M: StateMachine> Group<M> {
    /// Repeats a call, without a timeout, for as long as its error [is retryable](CallError::is_retryable). It waits a
    /// heartbeat interval between attempts. For the commands of a session, use [`Session::execute`](super::Session::execute).
    ///
    /// `call` should make a single call, because all of it is repeated.
    ///
    /// # Errors
    /// The first error that is not retryable. It becomes [`CallError::Unknown`] if only an earlier attempt may have taken
    /// effect.
    pub async fn retry<T, E, F>(&self, mut call: impl FnMut() -> F) -> Result<T, E>
    where
        E: sealed::CallOrProposeError,
        F: Future<Output = Result<T, E>>,
    {
        let mut is_unresolved = false;
        loop {
            let mut error = match call().await {
                Ok(output) => return Ok(output),
                Err(error) => error.into_call_error()?,
            };
            if is_unresolved {
                error = after_attempt(error);
            }
            is_unresolved = error.may_have_taken_effect();
            self.caller.pause_if_retryable(error).await?;
        }
    }
}
