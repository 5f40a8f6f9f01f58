//! Heap profiles in the format of `go tool pprof`.

const NOT_SAMPLED: &str = "the allocator does not sample, which would cost every allocation a \
                           little: build the server with --features heap-profiles, and start it \
                           with MALLOC_CONF=prof:true";

/// Starts to sample allocations, if the allocator supports it. One sample is taken per 512 KiB, so
/// the overhead is negligible.
pub async fn sample_memory() {
    #[cfg(feature = "heap-profiles")]
    if let Some(control) = jemalloc_pprof::PROF_CTL.as_ref()
        && let Err(error) = control.lock().await.activate()
    {
        tracing::warn!(%error, "cannot sample where memory is allocated");
    }
}

/// Returns a gzipped profile of the live allocations that were made since sampling started.
///
/// # Errors
/// Sampling is off, or the allocator cannot write its temporary file.
#[cfg(feature = "heap-profiles")]
pub(crate) async fn collect() -> Result<Vec<u8>, String> {
    let control = jemalloc_pprof::PROF_CTL.as_ref().ok_or(NOT_SAMPLED)?;
    let control = control.clone();
    // This blocks, because symbolization reads the executable.
    let build = move || control.blocking_lock().dump_pprof().map_err(|error| format!("{error:#}"));
    tokio::task::spawn_blocking(build).await.expect("it does not panic and is not cancelled")
}

/// The stub for builds without the `heap-profiles` feature.
///
/// # Errors
/// Always.
#[cfg(not(feature = "heap-profiles"))]
pub(crate) async fn collect() -> Result<Vec<u8>, String> {
    Err(NOT_SAMPLED.to_owned())
}
