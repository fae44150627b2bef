using System.Collections;
using DotNext.IO;
using DotNext.IO.Log;
using DotNext.Net.Cluster.Consensus.Raft;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Consensus.OnDotNext;

/// <summary>
/// Presents a log entry to DotNext. Every interface member is implemented, because a default implementation would box the struct.
/// </summary>
internal readonly struct DotNextEntry(ReplicaLogEntry entry) : IRaftLogEntry
{
    public ReplicaLogEntry Entry { get; } = entry;

    long IRaftLogEntry.Term => Entry.Term.Value;

    int? IRaftLogEntry.CommandId => null;

    bool IRaftLogEntry.IsConfiguration => Entry.Kind == RaftEntryKind.Configuration;

    bool ILogEntry.IsSnapshot => false;

    bool IDataTransferObject.IsReusable => true;

    long? IDataTransferObject.Length => Entry.Payload.Length;

    bool IDataTransferObject.TryGetMemory(out ReadOnlyMemory<byte> memory)
    {
        memory = Entry.Payload;
        return true;
    }

    ValueTask IDataTransferObject.WriteToAsync<TWriter>(TWriter writer, CancellationToken token) => writer.Invoke(Entry.Payload, token);
}

/// <summary>The entries of a replication round, as an index range only. The replica reads them from the log when it sends them.</summary>
internal sealed class DotNextEntryList(EntryRange range) : IReadOnlyList<DotNextEntry>
{
    public static DotNextEntryList Empty { get; } = new(EntryRange.Empty);

    public EntryRange Range { get; } = range;

    public int Count => Range.Count;

    public DotNextEntry this[int index] => throw NotThisWay();

    public IEnumerator<DotNextEntry> GetEnumerator() => throw NotThisWay();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    private static NotSupportedException NotThisWay() => new("The entries must be read through Range.");
}

/// <summary>The result of a term lookup: a single entry without a payload.</summary>
internal readonly struct DotNextTermOnly(Term term) : IReadOnlyList<DotNextEntry>
{
    public int Count => 1;

    public DotNextEntry this[int index] => new(new ReplicaLogEntry(term, RaftEntryKind.NoOp, default));

    public IEnumerator<DotNextEntry> GetEnumerator()
    {
        yield return this[0];
    }

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();
}

/// <summary>Enumerates the entries of a received append for DotNext.</summary>
internal sealed class DotNextEntryFeed(ReadOnlyMemory<ReplicaLogEntry> entries) : ILogEntryProducer<DotNextEntry>
{
    private int _at = -1;

    public long RemainingCount => entries.Length - _at - 1;

    public DotNextEntry Current => new(entries.Span[_at]);

    public ValueTask<bool> MoveNextAsync()
    {
        if (_at + 1 >= entries.Length)
            return new(false);
        _at++;
        return new(true);
    }

    public ValueTask DisposeAsync() => default;
}

/// <summary>Presents a snapshot to DotNext as a log entry. DotNext reads only its term.</summary>
internal sealed class DotNextSnapshot(RaftSnapshot snapshot) : IRaftLogEntry
{
    public RaftSnapshot Snapshot { get; } = snapshot;

    long IRaftLogEntry.Term => Snapshot.Term.Value;

    bool ILogEntry.IsSnapshot => true;

    bool IDataTransferObject.IsReusable => true;

    long? IDataTransferObject.Length => 0;

    bool IDataTransferObject.TryGetMemory(out ReadOnlyMemory<byte> memory)
    {
        memory = default;
        return true;
    }

    ValueTask IDataTransferObject.WriteToAsync<TWriter>(TWriter writer, CancellationToken token) => default;
}
