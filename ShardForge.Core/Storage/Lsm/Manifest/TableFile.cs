using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>An SSTable listed in the manifest, shared by all versions that contain it. The file is opened on first read.</summary>
/// <remarks>
/// Each version holds one reference. Releasing the last one closes the file and, if an edit removed the SSTable, schedules its deletion.
/// Every key and range tombstone lies in [<see cref="Smallest"/>, <see cref="End"/>).
/// </remarks>
internal sealed class TableFile
{
    private readonly Lock _gate = new();
    private readonly TableStore _store;
    private TableReader? _reader;
    private int _references;
    private volatile bool _removed;
    private volatile ColdStub? _stub;

    public TableFile(TableStore store, ulong number, TableSummary summary, int suffixBytes)
    {
        _store = store;
        Number = number;
        Summary = summary;
        End = summary.LargestIsExclusive ? summary.Largest : [.. summary.Largest, 0];
        GroupStart = KeyGroup.Start(summary.Smallest, suffixBytes);
        byte[] groupEnd = KeyGroup.End(summary.Largest, suffixBytes);
        GroupEnd = groupEnd.AsSpan().SequenceCompareTo(End) > 0 ? groupEnd : End;
    }

    public ulong Number { get; }

    public TableStore Store => _store;

    /// <summary>The stub that stands for the SSTable while it is in the object store, or null while it is on the local disk.</summary>
    public ColdStub? Stub { get => _stub; set => _stub = value; }

    /// <summary>When the SSTable was written. Known only if the node has cold storage.</summary>
    public DateTimeOffset WrittenAt { get; set; }

    /// <summary>Whether the SSTable cannot be moved to the object store, because it is too small for a stub or is corrupt.</summary>
    public bool StaysLocal { get; set; }

    public TableSummary Summary { get; }

    public long Bytes => Summary.Bytes;

    public byte[] Smallest => Summary.Smallest;

    /// <summary>The exclusive upper bound of the SSTable's keys.</summary>
    public byte[] End { get; }

    /// <summary>A bound at or below all versions of its first key (see <see cref="KeyGroup"/>).</summary>
    public byte[] GroupStart { get; }

    /// <summary>A bound above all versions of its last key.</summary>
    public byte[] GroupEnd { get; }

    /// <summary>The reader, opened on first use. The caller must hold a version that contains this SSTable.</summary>
    public TableReader Reader => Volatile.Read(ref _reader) ?? Open();

    /// <summary>The reader, or null if the file has not been opened yet.</summary>
    public TableReader? OpenedReader => Volatile.Read(ref _reader);

    public bool HasTombstones => Summary.Tombstones > 0;

    /// <summary>Whether the SSTable and the range may share a key group.</summary>
    public bool OverlapsGroups(ReadOnlySpan<byte> start, ReadOnlySpan<byte> end) =>
        GroupStart.AsSpan().SequenceCompareTo(end) < 0 && start.SequenceCompareTo(GroupEnd) < 0;

    /// <summary>
    /// Returns the index of the first SSTable of a sorted level that ends after a key, or the length of the level if none does.
    /// </summary>
    public static int FindEndingAfter(TableFile[] tables, ReadOnlySpan<byte> key) =>
        SortedSpan.CountBefore(tables, key, static (table, key) => key.SequenceCompareTo(table.End) >= 0);

    public void AddReference() => Interlocked.Increment(ref _references);

    /// <summary>Marks the SSTable as obsolete, so that it is deleted when no version references it.</summary>
    public void MarkRemoved() => _removed = true;

    public void Release()
    {
        int left = Interlocked.Decrement(ref _references);
        Invariant.Require(left >= 0);
        if (left > 0)
            return;
        lock (_gate)
        {
            _reader?.Dispose();
            _reader = null;
        }

        if (_removed)
            _store.DeleteTable(this);
    }

    private TableReader Open()
    {
        lock (_gate)
        {
            if (_reader is not null)
                return _reader;
            TableReader reader = _store.OpenTable(this);
            reader.Owner = this;
            Volatile.Write(ref _reader, reader);
            return reader;
        }
    }
}

/// <summary>The engine's services for opening and deleting SSTable files.</summary>
internal abstract class TableStore
{
    public abstract IFileSystem FileSystem { get; }

    /// <summary>The value of <see cref="TableFile.WrittenAt"/> for a new SSTable.</summary>
    public abstract DateTimeOffset Now { get; }

    /// <summary>Counts reads that are made asynchronously.</summary>
    public abstract void CountQueuedReads(int count);

    /// <summary>Opens an SSTable and reads its footer and metadata. Blocks.</summary>
    public abstract TableReader OpenTable(TableFile table);

    /// <summary>Schedules an SSTable for deletion. Never blocks or throws.</summary>
    public abstract void DeleteTable(TableFile table);
}
