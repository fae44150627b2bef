using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>
/// Prepares a recovered log for its first append. The repair is idempotent: after a crash in the middle, the log recovers to the same
/// state.
/// </summary>
/// <remarks>After a clean close, the repair normally writes nothing.</remarks>
internal static class LogRepair
{
    public static void Apply(LogRecovery recovered, LogSegmentStore store, ILogger logger)
    {
        LogSegment current = recovered.Segments[^1];
        // Rewrite the last batch as it was read. After a failed fsync its pages may never reach the disk unless they are written again.
        // The batch may have been acknowledged, so its stored bytes must stay the same: new nonces would let a torn write destroy it.
        if (recovered.Unpromised is not null)
            current.File.Beneath().Write(recovered.UnpromisedStored.Bytes, recovered.UnpromisedStored.Offset);

        // R29: zero the torn tail so that none of it can reappear. Only one batch was in flight, so the maximum batch size bounds it. Do
        // this after a clean close too: a later run may have lost power, leaving only a torn batch and the old end file.
        if (Zero(current, recovered.End.Offset) is > 0 and long bytes && !recovered.EndsWhereClosed)
            NodeLogMessages.CutOff(logger, store.Directory, bytes, recovered.End.Offset, current.Number);
        if (recovered.Ready is not null)
            Zero(recovered.Ready, recovered.Ready.BlockBytes);
        if (recovered.Unpromised is not null)
            current.File.Flush();

        for (int i = recovered.Surplus.Count - 1; i >= 0; i--)
            store.Free(recovered.Surplus[i]);
        recovered.Surplus.Clear();
        store.RemoveLeftovers(keptBelow: recovered.EndsWhereClosed ? recovered.Segments[0].Number : 0);
    }

    // Zeroes up to one maximum batch from the offset, and returns the size of the chunks that were not zero already.
    private static long Zero(LogSegment segment, long offset)
    {
        byte[] block = new byte[16 * segment.BlockBytes];
        long end = Math.Min(segment.Bytes, offset + segment.AlignUp(segment.BatchBytesMax));
        long zeroed = 0;
        for (; offset < end; offset += block.Length)
        {
            int bytes = (int)Math.Min(block.Length, end - offset);
            int read = segment.File.Read(block.AsSpan(0, bytes), offset);
            if (!block.AsSpan(0, read).ContainsAnyExcept((byte)0))
                continue;
            block.AsSpan().Clear();
            segment.File.Write(block.AsSpan(0, bytes), offset);
            zeroed += bytes;
        }

        if (zeroed > 0)
            segment.File.Flush();
        return zeroed;
    }
}
