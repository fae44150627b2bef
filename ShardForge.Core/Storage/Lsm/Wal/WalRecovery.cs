using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Wal;

/// <summary>
/// Replays the write-ahead logs left by a crash or close, and distinguishes torn tails from corruption (<see cref="WalFormat"/>).
/// </summary>
internal sealed class WalRecovery(IFileSystem files, string directory)
{
    /// <summary>Receives one batch, whose payload is valid only during the call.</summary>
    /// <returns>The number of operations in the batch.</returns>
    public delegate int Replay(ulong sequence, ReadOnlySpan<byte> payload);

    /// <summary>Replays the longest valid prefix of the batches.</summary>
    /// <param name="logNumbers">The live logs, ascending.</param>
    /// <param name="nextSequence">The expected sequence number of the first batch. Earlier writes are in SSTables.</param>
    /// <param name="cleanLog">The last log's length at a clean close, or null if it is unknown.</param>
    /// <param name="replay">Receives the batches in order.</param>
    public void Run(IReadOnlyList<ulong> logNumbers, ulong nextSequence, (ulong Number, long End)? cleanLog, Replay replay)
    {
        for (int index = 0; index < logNumbers.Count; index++)
        {
            ulong number = logNumbers[index];
            string path = Path.Combine(directory, WalFormat.FileName(number));
            byte[] bytes = ReadAll(path);
            (long end, bool hasGap) = ReplayOne(path, bytes, number, ref nextSequence, replay);
            if (cleanLog is { } clean && clean.Number == number && end < clean.End)
                throw new CorruptionException(
                    path, end, $"valid records end here, and there were {clean.End:N0} bytes when it was closed.");
            ThrowIfPromised(path, bytes, number, end);
            if (!hasGap)
                continue;
            ThrowIfPromisedLater(path, end, nextSequence, logNumbers, index);
            return;
        }
    }

    /// <returns>The offset at which replay stopped, and whether it stopped at a gap in the sequence numbers.</returns>
    private static (long End, bool HasGap) ReplayOne(string path, byte[] bytes, ulong number, ref ulong nextSequence, Replay replay)
    {
        if (!WalFormat.TryReadHeader(path, bytes, number))
            return (0, false);
        long offset = WalFormat.HeaderBytes;
        while (WalFormat.TryReadRecord(bytes, number, offset, out LogRecord record))
        {
            // This promise was written before an ingestion used its sequence number, and carries no data.
            if (record.Kind == WalRecordKind.Promise && record.Sequence < nextSequence)
            {
                offset += WalFormat.RecordBytes(record.Payload.Length);
                continue;
            }

            // The missing batches were lost with the tail of an earlier log.
            if (record.Sequence != nextSequence)
                return (offset, true);
            if (record.Kind == WalRecordKind.Batch)
                nextSequence += (ulong)replay(record.Sequence, record.Payload);
            offset += WalFormat.RecordBytes(record.Payload.Length);
        }

        return (offset, false);
    }

    private static void ThrowIfPromised(string path, byte[] bytes, ulong number, long end)
    {
        for (long later = Math.Max(WalFormat.HeaderBytes, end & ~7L); later < bytes.Length; later += 8)
        {
            if (WalFormat.TryReadRecord(bytes, number, later, out LogRecord record) && record.Promise > end)
                throw new CorruptionException(
                    path, end, $"no valid record is here, but the one at {later:N0} says that all below {record.Promise:N0} was durable.");
        }
    }

    /// <summary>
    /// Checks a gap in the sequence numbers. If this log or a later one promises anything, the missing writes were durable, which is
    /// corruption.
    /// </summary>
    private void ThrowIfPromisedLater(string path, long end, ulong nextSequence, IReadOnlyList<ulong> logNumbers, int index)
    {
        for (int laterIndex = index; laterIndex < logNumbers.Count; laterIndex++)
        {
            ulong number = logNumbers[laterIndex];
            byte[] bytes = ReadAll(Path.Combine(directory, WalFormat.FileName(number)));
            for (long later = WalFormat.HeaderBytes; later < bytes.Length; later += 8)
            {
                if (WalFormat.TryReadRecord(bytes, number, later, out LogRecord record) && record.Promise > 0)
                    throw new CorruptionException(
                        path, end, $"the record here does not follow: writes from {nextSequence} on are missing, and log {number} says "
                        + "that they were durable.");
            }
        }
    }

    private byte[] ReadAll(string path)
    {
        using IFile file = files.Open(path, FileOpenMode.Read);
        if (file.Length > Array.MaxLength)
            throw new CorruptionException(path, 0, $"{file.Length:N0} bytes are too long for a log.");
        byte[] bytes = new byte[file.Length];
        int read = file.Read(bytes, 0);
        return read == bytes.Length ? bytes : bytes[..read];
    }
}
