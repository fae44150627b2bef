using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// Everything that a read searches, as of one moment: the active memtable, the immutable memtables and the version's SSTables (RocksDB's
/// SuperVersion).
/// </summary>
/// <remarks>
/// The state is immutable and pins its memtables and files. Point reads use it inside an epoch in which it was current; iterators hold a
/// reference. A reader must get the state first and its sequence number second, because a newer state may already have lost, in a
/// compaction, entries that an older sequence number needs.
/// <para>Memtables and sorted runs are searched from newest to oldest, so the first entry found for a key is the newest.</para>
/// </remarks>
internal sealed class ReadState : IRetired, IDisposable
{
    private const int StackRunsMax = 16;

    private readonly Memtable[] _memtables;    // newest first; the first one is active
    private readonly LsmVersion _version;
    private readonly TableRun[] _runs;         // newest first
    private readonly int _suffixBytes;
    private int _references = 1;

    public ReadState(Memtable active, IReadOnlyList<Memtable> immutables, LsmVersion version, int suffixBytes)
    {
        _suffixBytes = suffixBytes;
        _memtables = [active, .. immutables];
        _version = version;
        _runs = TableRun.Of(version);
        foreach (Memtable memtable in _memtables)
            Invariant.Require(memtable.TryAddReference());
        Invariant.Require(version.TryAddReference());
    }

    public LsmVersion Version => _version;

    public IReadOnlyList<Memtable> Memtables => _memtables;

    public long MemtableBytes => _memtables.Sum(static memtable => memtable.Bytes);

    public long MemtableEntries => _memtables.Sum(static memtable => (long)memtable.EntryCount);

    public bool TryAddReference() => ReferenceCount.TryAdd(ref _references);

    public void Release()
    {
        int left = Interlocked.Decrement(ref _references);
        Invariant.Require(left >= 0);
        if (left == 0)
            ReadEpoch.Retire(this);
    }

    void IDisposable.Dispose() => Release();

    void IRetired.OnUnreachable()
    {
        foreach (Memtable memtable in _memtables)
            memtable.Release();
        _version.Release();
    }

    /// <summary>Reads the newest value of a key that is visible at a sequence number. The caller is in a read epoch.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, ulong sequence, IBufferWriter<byte> value)
    {
        ulong seek = EntryTrailer.Visible(sequence);
        ulong covered = HasTombstones ? NewestTombstone(key, sequence) : 0;
        foreach (Memtable memtable in _memtables)
        {
            if (memtable.TrySeek(key, seek, out ReadOnlySpan<byte> found, out ulong trailer, out ReadOnlySpan<byte> bytes)
                && found.SequenceEqual(key))
                return Deliver(trailer, bytes, covered, value);
        }

        if (_runs.Length == 0)
            return false;
        ulong hash = BloomFilter.Hash(key, _suffixBytes);
        foreach (TableRun run in _runs)
        {
            TableFile? table = run.FindTable(key);
            if (table is null)
                continue;
            TableReader reader = table.Reader;
            if (!reader.MayContain(hash))
                continue;
            TableHit hit = default;
            try
            {
                if (reader.TrySeek(reader.Index.Peek(key, seek), key, hash, seek, nextBlock: false, ref hit) && hit.Found.IsKey)
                    return Deliver(hit.Found.Trailer, hit.Found.Value, covered, value);
                if (hit.IsDeferred)
                    return false;
            }
            finally
            {
                hit.Release();
            }
        }

        return false;
    }

    /// <summary>
    /// Finds the first version at or after a key that is visible at a sequence number. Stops at the first memtable or run that has one
    /// (R26). The caller is in a read epoch.
    /// </summary>
    [SkipLocalsInit]
    public LsmVersionRead TryGetVersion(ReadOnlySpan<byte> key, ulong sequence, Span<byte> suffix, IBufferWriter<byte> value)
    {
        if (HasTombstones && IsInDeletedRange(key))
            return LsmVersionRead.NeedsMerge;

        // Each Bloom filter probe is a CPU cache miss, so prefetch them all while the memtables are searched.
        ulong hash = _runs.Length == 0 ? 0 : BloomFilter.Hash(key, _suffixBytes);
        Span<int> tables = _runs.Length <= StackRunsMax ? stackalloc int[StackRunsMax] : new int[_runs.Length];
        for (int i = 0; i < _runs.Length; i++)
        {
            if ((tables[i] = _runs[i].FindEndingAfter(key)) < _runs[i].Count)
                _runs[i][tables[i]].OpenedReader?.PrefetchFilter(hash);
        }

        VersionSeek seek = new(sequence, suffix[.._suffixBytes], value);
        LsmVersionRead read = LsmVersionRead.NotHere;
        for (int i = 0; i < _memtables.Length && read == LsmVersionRead.NotHere; i++)
            read = seek.In(_memtables[i], key);
        for (int i = 0; i < _runs.Length && read == LsmVersionRead.NotHere; i++)
        {
            if (tables[i] == _runs[i].Count)
                continue;

            // A key not found so far is usually in the oldest run, so prefetch its block without waiting for the filter.
            TableReader table = _runs[i][tables[i]].Reader;
            int block = i == _runs.Length - 1 ? table.Index.Peek(key, seek.Trailer) : BlockIndex.Unknown;
            if (block >= 0)
                table.TryPrefetchTags(block);
            if (table.MayContain(hash))
                read = seek.In(table, block >= 0 ? block : table.Index.Peek(key, seek.Trailer), key, hash);
        }

        return read;
    }

    /// <summary>Implements <see cref="IMultiVersionGet"/>. The caller is in a read epoch.</summary>
    public void GetVersions(ByteList keys, ulong sequence, ByteList values, Span<int> found)
    {
        bool needsMerge = false;
        for (int i = HasTombstones ? 0 : keys.Count; i < keys.Count && !needsMerge; i++)
            needsMerge = IsInDeletedRange(keys[i]);
        found.Fill(needsMerge ? IMultiVersionGet.Unknown : IMultiVersionGet.Absent);
        if (needsMerge)
            return;
        VersionSeek seek = new(sequence, stackalloc byte[_suffixBytes], values);
        MultiVersionSeek many = new(seek, keys, values, found);
        foreach (Memtable memtable in _memtables)
            many.Search(memtable);
        foreach (TableRun run in _runs)
            many.Search(run);
    }

    /// <summary>Opens a merging cursor over all memtables and SSTables. The caller must hold the state while it uses the cursor.</summary>
    public MergeCursor OpenCursors(ScanCursors cursors)
    {
        foreach (Memtable memtable in _memtables)
        {
            if (!memtable.IsEmpty)
                cursors.Add(memtable.NewCursor());
        }

        foreach (TableRun run in _runs)
            cursors.Add(run);
        return cursors.Open();
    }

    /// <summary>Adds one cursor for each level 0 SSTable and one for each other level.</summary>
    public static void AddTableCursors(List<EntryCursor> cursors, TableFile[][] levels, bool fillCache)
    {
        foreach (TableFile table in levels[0])
            cursors.Add(new LevelCursor(new TableRun([table]), fillCache));
        for (int level = 1; level < levels.Length; level++)
        {
            if (levels[level].Length > 0)
                cursors.Add(new LevelCursor(new TableRun(levels[level]), fillCache));
        }
    }

    /// <summary>Returns the non-empty range tombstone sets of the memtables and the version. Usually there are none.</summary>
    public RangeTombstoneSet[] TombstoneSets()
    {
        if (!HasTombstones)
            return [];
        List<RangeTombstoneSet> sets = [];
        foreach (Memtable memtable in _memtables)
        {
            if (memtable.HasTombstones)
                sets.Add(memtable.Tombstones);
        }

        if (_version.HasTombstones)
            sets.Add(_version.Tombstones);
        return sets.ToArray();
    }

    private bool HasTombstones
    {
        get
        {
            foreach (Memtable memtable in _memtables)
            {
                if (memtable.HasTombstones)
                    return true;
            }

            return _version.HasTombstones;
        }
    }

    /// <summary>Returns whether a range tombstone may hide a version of a key, which only a merging read can tell.</summary>
    private bool IsInDeletedRange(ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<byte> group = KeyGroup.Of(key, _suffixBytes);
        foreach (Memtable memtable in _memtables)
        {
            if (memtable.HasTombstones && memtable.Tombstones.Touches(group))
                return true;
        }

        return _version.HasTombstones && _version.Tombstones.Touches(group);
    }

    private static bool Deliver(ulong trailer, ReadOnlySpan<byte> bytes, ulong covered, IBufferWriter<byte> value)
    {
        if (EntryTrailer.Kind(trailer) != EntryKind.Put || EntryTrailer.Sequence(trailer) < covered)
            return false;
        value.Write(bytes);
        return true;
    }

    private ulong NewestTombstone(ReadOnlySpan<byte> key, ulong sequence)
    {
        ulong newest = 0;
        foreach (Memtable memtable in _memtables)
        {
            if (memtable.HasTombstones)
                newest = Math.Max(newest, memtable.Tombstones.NewestOver(key, sequence));
        }

        return _version.HasTombstones ? Math.Max(newest, _version.Tombstones.NewestOver(key, sequence)) : newest;
    }
}
