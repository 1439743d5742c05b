//! Turns a panic in the program's code into an error, so that its message reaches whoever must know it.

use std::error::Error;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// A panic, with its message.
#[derive(Debug, thiserror::Error)]
#[error("panicked: {0}")]
pub struct Panic(String);

/// Runs code of the program. Whatever it was changing must not be used again after a [`Panic`].
pub fn catch<T>(
    code: impl FnOnce() -> Result<T, Box<dyn Error + Send + Sync>>,
) -> Result<T, Box<dyn Error + Send + Sync>> {
    catch_unwind(AssertUnwindSafe(code)).unwrap_or_else(|payload| {
        let text = payload.downcast_ref::<String>().map(String::as_str).or(payload.downcast_ref::<&str>().copied());
        Err(Panic(text.unwrap_or("no message").to_owned()).into())
    })
}

/// The same for a future.
#[cfg(feature = "serde")]
pub async fn catch_async<T>(
    future: impl Future<Output = Result<T, Box<dyn Error + Send + Sync>>>,
) -> Result<T, Box<dyn Error + Send + Sync>> {
    let mut future = std::pin::pin!(future);
    std::future::poll_fn(|context| catch(|| Ok(future.as_mut().poll(context)))?).await
}
