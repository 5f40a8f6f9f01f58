//! The trace of one call.

use std::sync::Arc;
use std::time::SystemTime;

use opentelemetry::KeyValue;
use opentelemetry::trace::{Span as _, SpanBuilder};
use opentelemetry_sdk::trace::Span;
use parking_lot::Mutex;
use tonic::Code;

use crate::code::is_server_error;
use crate::export::set_status;
use crate::recent::ActiveTrace;
use crate::{Attribute, Expected, Incoming, Spans};

/// The trace of a call. It is cheap to clone, and all clones are the same trace. If the last clone
/// is dropped before [`Request::end`], the call was cancelled.
#[derive(Clone)]
pub struct Request(Arc<Shared>);

struct Shared {
    spans: Spans,
    state: Mutex<State>,
}

struct State {
    /// The spans of the call and of its open steps, innermost last. Empty if the call is not
    /// exported or has ended.
    open: Vec<Span>,
    /// `None` if the call is not kept in memory or has ended.
    active_trace: Option<ActiveTrace>,
}

impl Spans {
    /// Starts the trace of a call. `None` if the call is neither exported nor kept in memory.
    pub fn begin(&self, call: &Incoming<'_>) -> Option<Request> {
        let span = self.exporter().and_then(|exporter| exporter.begin(call));
        let active_trace = self.recent().map(|recent| recent.begin(call));
        if span.is_none() && active_trace.is_none() {
            return None;
        }
        let state = Mutex::new(State { open: span.into_iter().collect(), active_trace });
        Some(Request(Arc::new(Shared { spans: self.clone(), state })))
    }
}

impl Request {
    /// Starts a step, which ends when the result is dropped. Steps must end in reverse order.
    pub fn step(&self, name: &'static str, attributes: Vec<Attribute>) -> Step {
        let mut state = self.0.state.lock();
        state.note(|| {
            let attributes = attributes.iter().map(|attribute| format!(" {attribute}"));
            format!("{name}{}", attributes.collect::<String>())
        });
        let depth = state.open.len();
        if let (Some(exporter), Some(parent)) = (self.0.spans.exporter(), state.open.last()) {
            let attributes = attributes.into_iter().map(KeyValue::from);
            let builder = SpanBuilder::from_name(name).with_attributes(attributes);
            let span = exporter.step(builder, parent.span_context());
            state.open.push(span);
        }
        drop(state);
        Step { request: self.clone(), name, depth }
    }

    /// Starts a step that may overlap with others.
    pub fn long_step(&self, name: &'static str, attributes: Vec<Attribute>) -> LongStep {
        let state = self.0.state.lock();
        let remarks = attributes.iter().map(|attribute| format!(" {attribute}"));
        let title = format!("{name}{}", remarks.collect::<String>());
        let span = match (self.0.spans.exporter(), state.open.first()) {
            (Some(exporter), Some(call)) => {
                let attributes = attributes.into_iter().map(KeyValue::from);
                let builder = SpanBuilder::from_name(name).with_attributes(attributes);
                Some(exporter.step(builder, call.span_context()))
            }
            _ => None,
        };
        state.note(|| format!("{title}: begins"));
        LongStep { request: self.clone(), title, _span: span }
    }

    /// Adds a step that has ended already.
    pub fn past_step(&self, name: &'static str, started: SystemTime, ended: SystemTime) {
        let state = self.0.state.lock();
        state.note(|| {
            let took = ended.duration_since(started).unwrap_or_default();
            format!("{name}: took {took:?}")
        });
        if let (Some(exporter), Some(parent)) = (self.0.spans.exporter(), state.open.last()) {
            let builder = SpanBuilder::from_name(name).with_start_time(started);
            exporter.step(builder, parent.span_context()).end_with_timestamp(ended);
        }
    }

    /// Adds an event to the innermost step.
    pub fn note(&self, event: &'static str) {
        let mut state = self.0.state.lock();
        state.note(|| event.to_owned());
        if let Some(span) = state.open.last_mut() {
            span.add_event(event, Vec::new());
        }
    }

    /// Adds an event that is kept in memory but not exported.
    pub fn remark(&self, text: impl FnOnce() -> String) {
        self.0.state.lock().note(text);
    }

    /// Records an error of the innermost step.
    pub fn fail(&self, reason: &str) {
        let mut state = self.0.state.lock();
        state.note(|| format!("failed: {reason}"));
        if let Some(span) = state.open.last_mut() {
            let message = KeyValue::new("exception.message", reason.to_owned());
            span.add_event("exception", vec![message]);
        }
    }

    /// Requests the times at which the command with this id is applied.
    pub fn expect(&self, id: u64) -> Expected {
        self.0.spans.applies().expect(id)
    }

    /// Ends the trace with the result of the call. Later calls have no effect.
    pub fn end(&self, code: Code, message: &str) {
        self.0.end(code, message);
    }
}

impl Shared {
    fn end(&self, code: Code, message: &str) {
        let mut state = self.state.lock();
        // Open steps must end before their call.
        while state.open.len() > 1 {
            state.open.pop();
        }
        if let Some(mut span) = state.open.pop() {
            set_status(&mut span, code, message);
        }
        let active_trace = state.active_trace.take();
        drop(state);
        if let Some(active_trace) = active_trace {
            let error = (code != Code::Ok).then(|| format!("{code:?}: {message}"));
            if is_server_error(code) {
                active_trace.log_server_error(error.as_deref().unwrap_or_default());
            }
            active_trace.end(error);
        }
    }
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.end(Code::Cancelled, "context canceled");
    }
}

impl State {
    /// Adds an event to the trace in memory, if there is one.
    fn note(&self, text: impl FnOnce() -> String) {
        if let Some(active_trace) = &self.active_trace {
            active_trace.trace.note(text());
        }
    }
}

/// An open step. It ends when it is dropped.
pub struct Step {
    request: Request,
    name: &'static str,
    /// How many spans were open before this step.
    depth: usize,
}

impl Drop for Step {
    fn drop(&mut self) {
        let mut state = self.request.0.state.lock();
        state.open.truncate(self.depth.max(1));
        state.note(|| format!("{}: done", self.name));
    }
}

/// An open step that may overlap with others. It ends when it is dropped.
pub struct LongStep {
    request: Request,
    title: String,
    /// Ends when it is dropped.
    _span: Option<Span>,
}

impl Drop for LongStep {
    fn drop(&mut self) {
        self.request.0.state.lock().note(|| format!("{}: done", self.title));
    }
}
