using System.Runtime.CompilerServices;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Appends one entry each to the logs of several replicas, so that all of them are found after any crash, or none (R57).</summary>
/// <remarks>Their records are queued together and written in one batch, which counts whole or not at all (R29). On the disk they are
/// entries like any other. That decides their fate only where no other node can get one of them and be elected: each replica is the only
/// member of its group.
/// <para>Threads: any. The replicas' locks are taken in the order of the entries, so all callers have to keep one order.</para></remarks>
internal static class JointAppend
{
    /// <summary>What an entry takes in a batch beside its payload.</summary>
    public const int OverheadBytes = LogFormat.RecordHeaderBytes + LogFormat.EntryHeadBytes;

    /// <param name="logs">Of one node, each once.</param>
    /// <param name="entries">One for each log. They get their indexes.</param>
    /// <returns>False: none was appended.</returns>
    public static bool TryAppend(ReadOnlySpan<ReplicaLog> logs, Span<JointEntry> entries)
    {
        InlineArray4<PendingRecord> few = default;
        Span<PendingRecord> records = logs.Length <= 4 ? few[..logs.Length] : new PendingRecord[logs.Length];
        int heldCount = 0;
        try
        {
            for (; heldCount < logs.Length; heldCount++)
                logs[heldCount].Gate.Enter();
            if (!TrySendLocked(logs, entries, records))
                return false;
            for (int i = 0; i < logs.Length; i++)
            {
                logs[i].NoteSentLocked(records[i]);
                entries[i].Index = records[i].Entry!.Index;
            }

            return true;
        }
        finally
        {
            while (heldCount > 0)
                logs[--heldCount].Gate.Exit();
        }
    }

    private static bool TrySendLocked(ReadOnlySpan<ReplicaLog> logs, ReadOnlySpan<JointEntry> entries, Span<PendingRecord> records)
    {
        NodeLog node = logs[0].Node;
        long bytes = 0;
        try
        {
            for (int i = 0; i < logs.Length; i++)
            {
                if (logs[i].Node != node || !logs[i].TryPrepareAloneLocked(entries[i].Term, entries[i].Payload, out records[i]))
                    return false;
                bytes += OverheadBytes + entries[i].Payload.Length;
            }

            if (bytes > node.JointBytesMax)
                return false;
            node.CheckRoom(isForCommands: true, bytes);
            records[0].JointCount = records.Length;
            node.Send(records);
            return true;
        }
        catch (Exception error) when (error is IOException or OverloadedException or ObjectDisposedException or OutOfMemoryException)
        {
            // The queue takes all or none. An append of one entry meets the same, and tells.
            return false;
        }
    }
}
