//! The bodies of HTTP responses: bytes in memory, parts of files, or lines that are still being produced.
//!
//! Files are read by the threads for blocking work: a slow disk does not hold up other requests, and a slow client holds no
//! thread. While clients send requests, files are sent slowly.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use hyper::body::{Body, Frame, SizeHint};
use tokio::sync::mpsc::{Receiver, channel};
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep};
use zkd_io::disk::BackgroundPace;

use super::super::sliced::SlicedReport;
use crate::admin::workers::ADMIN_WORK;

/// Files are read and sent in chunks of this size, bytes.
const CHUNK_BYTES: u64 = 32 * 1024;

/// A part of an open file. It can still be read after the file was removed.
#[derive(Clone, Debug)]
pub struct FilePart {
    /// The file.
    pub file: Arc<File>,
    /// The first byte.
    pub start: u64,
    /// The end of the last byte.
    pub end: u64,
}

/// The body of a response.
pub(super) enum Content {
    /// Bytes in memory; `None` after they were sent.
    Bytes(Option<Bytes>),
    /// Parts of files.
    Files(FileContent),
    /// Lines, or slices of a report, that are sent as they come. The response ends when their senders are gone.
    Lines {
        /// A line that was already taken from `rest`.
        first: Option<Bytes>,
        rest: Receiver<Bytes>,
    },
}

type ChunkRead = Pin<Box<dyn Future<Output = io::Result<io::Result<Bytes>>> + Send + Sync>>;

/// Parts of files, one after the other.
pub(super) struct FileContent {
    /// Bytes that are sent before the files.
    head: Option<Bytes>,
    parts: VecDeque<FilePart>,
    /// How many bytes are still to be sent.
    left: u64,
    reading: Option<ChunkRead>,
    pace: BackgroundPace,
    rest: Option<Pin<Box<Sleep>>>,
}

impl Content {
    /// A report of one slice has a `Content-Length`. A longer one is produced while it is sent, one slice ahead.
    pub(super) async fn report(mut report: SlicedReport) -> Self {
        let first = next_slice(&mut report).await;
        if report.has_ended() {
            return Self::Bytes(first);
        }
        let (slices, rest) = channel(1);
        tokio::spawn(async move {
            while let Ok(room) = slices.reserve().await
                && let Some(slice) = next_slice(&mut report).await
            {
                room.send(slice);
            }
        });
        Self::Lines { first, rest }
    }

    pub(super) fn files(head: Option<Bytes>, parts: Vec<FilePart>, pace: BackgroundPace) -> Self {
        let head_bytes = head.as_ref().map_or(0, |head| head.len() as u64);
        let left = head_bytes + parts.iter().map(|part| part.end - part.start).sum::<u64>();
        Self::Files(FileContent { head, parts: parts.into(), left, reading: None, pace, rest: None })
    }
}

/// Other requests are served before each turn of the report.
async fn next_slice(report: &mut SlicedReport) -> Option<Bytes> {
    loop {
        yield_now().await;
        let slice = report.next()?;
        if !slice.is_empty() {
            return Some(slice.into());
        }
    }
}

impl FileContent {
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<io::Result<Bytes>>> {
        if let Some(head) = self.head.take() {
            return Poll::Ready(Some(Ok(head)));
        }
        let Some(part) = self.parts.front_mut() else { return Poll::Ready(None) };
        if let Some(rest) = &mut self.rest {
            ready!(rest.as_mut().poll(cx));
            self.rest = None;
        }
        let reading = self.reading.get_or_insert_with(|| {
            let part = part.clone();
            Box::pin(ADMIN_WORK.run(move || read_chunk(&part)))
        });
        let chunk = ready!(reading.as_mut().poll(cx)).flatten();
        self.reading = None;
        if let Ok(chunk) = &chunk {
            part.start += chunk.len() as u64;
            if part.start >= part.end {
                self.parts.pop_front();
            }
            let rest = self.pace.rest_after(chunk.len(), Instant::now());
            self.rest = (!rest.is_zero()).then(|| Box::pin(sleep(rest)));
        }
        Poll::Ready(Some(chunk))
    }
}

fn read_chunk(part: &FilePart) -> io::Result<Bytes> {
    let mut chunk = vec![0; (part.end - part.start).min(CHUNK_BYTES) as usize];
    part.file.read_exact_at(&mut chunk, part.start)?;
    Ok(chunk.into())
}

impl Body for Content {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk = match &mut *self {
            Self::Bytes(bytes) => bytes.take().map(Ok),
            Self::Lines { first: first @ Some(_), .. } => first.take().map(Ok),
            Self::Lines { first: None, rest } => ready!(rest.poll_recv(cx)).map(Ok),
            Self::Files(files) => {
                let chunk = ready!(files.poll_chunk(cx));
                if let Some(Ok(chunk)) = &chunk {
                    files.left -= chunk.len() as u64;
                }
                chunk
            }
        };
        Poll::Ready(chunk.map(|chunk| chunk.map(Frame::data)))
    }

    fn is_end_stream(&self) -> bool {
        matches!(self, Self::Bytes(None) | Self::Files(FileContent { left: 0, .. }))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(match self {
            Self::Bytes(bytes) => bytes.as_ref().map_or(0, |bytes| bytes.len() as u64),
            Self::Files(files) => files.left,
            Self::Lines { .. } => return SizeHint::default(),
        })
    }
}
