using System.Runtime.CompilerServices;
using ShardForge.Consensus.Entries;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Appends one entry to each of several replicas' logs, so that a crash leaves all of them or none (R57).</summary>
/// <remarks>
/// The records are queued together and written in one batch, which is atomic (R29). On disk they are ordinary entries. Local atomicity
/// decides their outcome only if no other node can receive one of them and be elected, so each replica must be the only member of its
/// group.
/// <para>The method is thread-safe. The replicas' locks are taken in the order of the entries, so all callers must use the same
/// order.</para>
/// </remarks>
internal static class AtomicAppend
{
    /// <summary>The bytes that an entry needs in a batch in addition to its payload.</summary>
    public const int OverheadBytes = LogFormat.RecordHeaderBytes + LogFormat.EntryHeadBytes;

    /// <param name="logs">Distinct replica logs of one node.</param>
    /// <param name="entries">One entry for each log. Their indexes are set on success.</param>
    /// <returns>False if nothing was appended.</returns>
    public static bool TryAppend(ReadOnlySpan<ReplicaLog> logs, Span<AtomicProposalEntry> entries)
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

    private static bool TrySendLocked(ReadOnlySpan<ReplicaLog> logs, ReadOnlySpan<AtomicProposalEntry> entries, Span<PendingRecord> records)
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

            if (bytes > node.AtomicBytesMax)
                return false;
            node.CheckRoom(isForCommands: true, bytes);
            records[0].AtomicGroupCount = records.Length;
            node.Send(records);
            return true;
        }
        catch (Exception error) when (error is IOException or OverloadedException or ObjectDisposedException or OutOfMemoryException)
        {
            // Nothing was queued. An ordinary append will hit the same error and report it.
            return false;
        }
    }
}
