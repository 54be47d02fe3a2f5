// Uploads a timeline's finished WAL segments, after verifying their records. Offloader and WalBackup decide when.
//
// Segments are compressed one at a time and sent in parallel, and may arrive in any order. backup_lsn never passes one
// that has not arrived. The functions block and are thread safe. They return the errors of the disk and of WalArchive,
// kCorrupt for a damaged local segment, and kCanceled if the timeline stops.

#pragma once

#include "safekeeper/server/metrics.h"
#include "safekeeper/timeline/timeline.h"

namespace helium::safekeeper {

// Uploads up to kSegmentUploadWindow segments after backup_lsn, and advances it. The caller holds the archive's
// batch_mutex. Passing the same `verifier` again saves reading the previous segment.
Status upload_segment_batch(Timeline& timeline, SegmentVerifier& verifier, Metrics& metrics);
// Uploads the finished segments before `lsn` that no member has reported as uploaded. `lsn` must be committed.
Status upload_segments_before(Timeline& timeline, Lsn lsn, Metrics& metrics);
// Uploads the segments on the local disk that were uploaded before, but that the object store has lost.
Status upload_lost_segments(Timeline& timeline, Metrics& metrics);

// Returns the content of the object for a whole segment.
Bytes encode_segment(const Timeline& timeline, uint64_t segno, ByteView segment);

}  // namespace helium::safekeeper
