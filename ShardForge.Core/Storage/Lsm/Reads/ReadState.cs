using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// All places that a read looks in, at one moment: the memtable that is written, those that wait for their flush, the version.
/// </summary>
/// <remarks>
/// Immutable; it holds what it names, so whoever holds it reads memory and files that stay: inside an epoch in which it was the engine's
/// (point reads), or with a reference (iterators). A reader takes the state first and the sequence number that it reads at after that: a
/// state is complete for every sequence number that was visible when it was taken, and one taken later may already have lost what an older
/// number needs.
/// <para>Places are searched from young to old, and the first entry found for a key is the newest.</para>
/// </remarks>
internal sealed class ReadState : IRetired
{
    private const int StackRunsMax = 16;

    private readonly Memtable[] _memtables;    // newest first; the first one is written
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

    public long MemtableBytes
    {
        get
        {
            long bytes = 0;
            foreach (Memtable memtable in _memtables)
                bytes += memtable.Bytes;
            return bytes;
        }
    }

    public long MemtableEntries
    {
        get
        {
            long entries = 0;
            foreach (Memtable memtable in _memtables)
                entries += memtable.EntryCount;
            return entries;
        }
    }

    public bool TryAddReference()
    {
        int references = Volatile.Read(ref _references);
        while (references > 0)
        {
            int seen = Interlocked.CompareExchange(ref _references, references + 1, references);
            if (seen == references)
                return true;
            references = seen;
        }

        return false;
    }

    public void Release()
    {
        int left = Interlocked.Decrement(ref _references);
        Invariant.Require(left >= 0);
        if (left == 0)
            ReadEpoch.Retire(this);
    }

    void IRetired.OnUnreachable()
    {
        foreach (Memtable memtable in _memtables)
            memtable.Release();
        _version.Release();
    }

    /// <summary>The newest value of a key at a sequence number. Inside an epoch.</summary>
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
                if (reader.TrySeek(reader.FindBlock(key, seek), key, hash, seek, nextBlock: false, ref hit) && hit.Found.IsKey)
                    return Deliver(hit.Found.Trailer, hit.Found.Value, covered, value);
            }
            finally
            {
                hit.Release();
            }
        }

        return false;
    }

    /// <summary>
    /// The first entry at or after a key that is of its group, at a sequence number. Stops at the first place that has one (R26). Inside an
    /// epoch.
    /// </summary>
    [SkipLocalsInit]
    public VersionRead TryGetVersion(ReadOnlySpan<byte> key, ulong sequence, Span<byte> suffix, IBufferWriter<byte> value)
    {
        if (HasTombstones)
            return VersionRead.NeedsMerge;

        // Each filter costs a miss of the processor's cache: they come side by side, while the memtables are searched.
        ulong hash = _runs.Length == 0 ? 0 : BloomFilter.Hash(key, _suffixBytes);
        Span<int> tables = _runs.Length <= StackRunsMax ? stackalloc int[StackRunsMax] : new int[_runs.Length];
        for (int i = 0; i < _runs.Length; i++)
        {
            if ((tables[i] = _runs[i].FindEndingAfter(key)) < _runs[i].Count)
                _runs[i][tables[i]].OpenedReader?.PrefetchFilter(hash);
        }

        VersionSeek seek = new(sequence, suffix[.._suffixBytes], value);
        VersionRead read = VersionRead.NotHere;
        for (int i = 0; i < _memtables.Length && read == VersionRead.NotHere; i++)
            read = seek.In(_memtables[i], key);
        for (int i = 0; i < _runs.Length && read == VersionRead.NotHere; i++)
        {
            if (tables[i] == _runs[i].Count)
                continue;

            // A key that has come so far is mostly in the oldest run: its block is fetched while the filter is on its way.
            TableReader table = _runs[i][tables[i]].Reader;
            int block = i == _runs.Length - 1 ? table.FindBlock(key, seek.Trailer) : -1;
            if (block >= 0)
                table.TryPrefetchTags(block);
            if (table.MayContain(hash))
                read = seek.In(table, block >= 0 ? block : table.FindBlock(key, seek.Trailer), key, hash);
        }

        return read;
    }

    /// <summary>See <see cref="IManyVersions"/>. Inside an epoch.</summary>
    public void GetVersions(ByteList keys, ulong sequence, ByteList values, Span<int> found)
    {
        bool needsMerge = HasTombstones;
        found.Fill(needsMerge ? IManyVersions.Unknown : IManyVersions.Absent);
        if (needsMerge)
            return;
        VersionSeek seek = new(sequence, stackalloc byte[_suffixBytes], values);
        ManyVersionsSeek many = new(seek, keys, values, found);
        foreach (Memtable memtable in _memtables)
            many.Search(memtable);
        foreach (TableRun run in _runs)
            many.Search(run);
    }

    /// <summary>A cursor over everything; the caller holds the state as long as it uses it.</summary>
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

    /// <summary>Cursors over tables: one for each of level 0, one for each other level.</summary>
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

    /// <summary>Range tombstones of all places, each set on its own; none in the usual case.</summary>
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
