//! Sends spans to the collector in batches. Calls never wait for it. If the collector is slow or not available, spans
//! are lost.

use std::time::Duration;

use kontiki_cli::version;
use kontiki_sync::Mutex;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::Request;
use tonic::transport::Channel;

use super::environment::Environment;
use super::otlp::{self, ExportRequest, Resource, ResourceSpans, Scope, ScopeSpans, Span};

/// Sends finished spans to the collector.
#[derive(Debug)]
pub struct Delivery {
    spans: mpsc::Sender<Span>,
    ending: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

/// The task that sends batches.
struct Courier {
    channel: Channel,
    resource: Resource,
    environment: Environment,
    /// True if the collector did not accept the last batch.
    is_failing: bool,
}

impl Delivery {
    /// Starts the task on the current runtime. It connects when there is something to send.
    pub fn start(channel: Channel, resource: Resource, environment: Environment) -> Delivery {
        let (spans, waiting) = mpsc::channel(environment.queue);
        let (ending, is_ending) = watch::channel(false);
        let courier = Courier { channel, resource, environment, is_failing: false };
        let task = Mutex::new(Some(tokio::spawn(courier.work(waiting, is_ending))));
        Delivery { spans, ending, task }
    }

    /// Queues a finished span. It is lost if too many are waiting.
    pub fn take(&self, span: Span) {
        let _ = self.spans.try_send(span);
    }

    /// Sends the remaining spans, but does not wait longer than `time_limit`.
    pub async fn end(&self, time_limit: Duration) {
        self.ending.send_replace(true);
        let task = self.task.lock().take();
        if let Some(mut task) = task
            && timeout(time_limit, &mut task).await.is_err()
        {
            task.abort();
            tracing::warn!(
                "could not flush the remaining spans to the trace collector within {} s",
                time_limit.as_secs_f32()
            );
        }
    }
}

impl Courier {
    async fn work(mut self, mut waiting: mpsc::Receiver<Span>, mut is_ending: watch::Receiver<bool>) {
        let mut batch = Vec::new();
        let mut is_last = false;
        while !is_last {
            tokio::select! {
                () = gather(&mut waiting, &mut batch, self.environment.batch) => {}
                () = sleep(self.environment.delay) => {}
                _ = is_ending.wait_for(|is_ending| *is_ending) => is_last = true,
            }
            self.send(&mut batch).await;
        }
        waiting.close();
        while waiting.recv_many(&mut batch, self.environment.batch).await > 0 {
            self.send(&mut batch).await;
        }
    }

    /// Sends the spans and removes them from the batch, even if the collector does not accept them.
    async fn send(&mut self, batch: &mut Vec<Span>) {
        if batch.is_empty() {
            return;
        }
        let scope = Scope { name: "kontiki".to_owned(), version: version::NUMBER.to_owned() };
        let scope_spans = vec![ScopeSpans { scope: Some(scope), spans: std::mem::take(batch) }];
        let resource_spans = vec![ResourceSpans { resource: Some(self.resource.clone()), scope_spans }];
        let mut request = Request::new(ExportRequest { resource_spans });
        *request.metadata_mut() = self.environment.headers.clone();
        let outcome = match timeout(self.environment.timeout, otlp::export(self.channel.clone(), request)).await {
            Ok(Ok(response)) => match response.partial_success {
                Some(partial) if partial.rejected_spans > 0 => Err(format!(
                    "the collector rejected {} of the spans: {}",
                    partial.rejected_spans, partial.error_message
                )),
                _ => Ok(()),
            },
            Ok(Err(status)) => Err(format!("{}: {}", status.code(), status.message())),
            Err(_) => Err(format!("no response within {} s", self.environment.timeout.as_secs_f32())),
        };
        self.report(outcome);
    }

    /// Logs the first failure in a row, and the end of the row.
    fn report(&mut self, outcome: Result<(), String>) {
        match &outcome {
            Err(problem) if !self.is_failing => {
                tracing::warn!("cannot export spans to the trace collector; dropping them: {problem}");
            }
            Ok(()) if self.is_failing => tracing::info!("the trace collector is accepting spans again"),
            _ => {}
        }
        self.is_failing = outcome.is_err();
    }
}

/// Waits until there are `size` spans in the batch. If the future is dropped earlier, the batch keeps its spans.
async fn gather(waiting: &mut mpsc::Receiver<Span>, batch: &mut Vec<Span>, size: usize) {
    while batch.len() < size {
        match waiting.recv().await {
            Some(span) => batch.push(span),
            None => return,
        }
    }
}
