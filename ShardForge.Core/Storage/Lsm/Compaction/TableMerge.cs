using System.Runtime.CompilerServices;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// The core of flushes and compactions: writes merged entries into SSTables and drops the entries that no reader can see.
/// </summary>
/// <remarks>
/// Snapshots divide the sequence numbers into stripes. Within a stripe only a key's newest entry, and a range's newest tombstone, is
/// visible and kept. For example, with a snapshot at 20 and puts of one key at 5, 12, 25 and 31, the merge keeps 12 and 31.
/// <para>In the oldest stripe, if no deeper level holds the key group, tombstones are dropped and a put gets sequence number 0. A put
/// inside a surviving range tombstone keeps its sequence number, because with 0 the tombstone would cover it. The remaining entries of the
/// oldest stripe go through the owner's filter (<see cref="ICompactionFilterSource"/>), if there is one.</para>
/// SSTables are split only between key groups, and range tombstones are clipped to their SSTable. Not thread-safe.
/// </remarks>
internal sealed class TableMerge(MergeTask task, Func<(ulong Number, SstWriter Writer)> newTable, Action<ulong, TableSummary> finished)
{
    private readonly List<RangeTombstone> _kept = [];
    private readonly int[] _deeperAt = new int[task.Deeper.Length];

    // An SSTable of tiny entries ends at this many keys, because the writer's hashes would take nearly as much memory as the file,
    // and because its Bloom filter is loaded as a whole.
    private readonly long _keysMax = Math.Max(task.TableBytes / 64, 1024 * 1024);
    private byte[] _lastKey = new byte[64];
    private int _lastKeyBytes, _tombstoneAt, _deletedAt;
    private ulong _lastStripe;
    private bool _hasLastKey;
    private SstWriter? _writer;
    private ulong _number;
    private byte[]? _cut = task.Start;

    public void Run(EntryCursor entries, RangeTombstoneSet tombstones, CancellationToken stop)
    {
        KeepTombstones(tombstones);
        int untilCheck = 0;
        if (task.Start is null)
            entries.SeekFirst();
        else
            entries.Seek(task.Start, EntryTrailer.Newest);
        for (; entries.IsValid; entries.MoveNext())
        {
            if (--untilCheck < 0)
            {
                stop.ThrowIfCancellationRequested();
                task.Yield?.Invoke();
                untilCheck = 1024;
            }

            ReadOnlySpan<byte> key = entries.Key;
            if (task.End is not null && key.SequenceCompareTo(task.End) >= 0)
                break;
            if (!TryKeep(key, entries.Trailer, tombstones, out ulong trailer))
                continue;
            ReadOnlySpan<byte> value = entries.Value;
            if (task.Filter is null || TryPass(key, ref trailer, ref value))
                Write(key, trailer, value);
        }

        if (_writer is null && RestOfTombstones(task.End).Count > 0)
            (_number, _writer) = newTable();
        if (_writer is not null)
            FinishTable(task.End);
    }

    private bool TryKeep(ReadOnlySpan<byte> key, ulong trailer, RangeTombstoneSet tombstones, out ulong kept)
    {
        ulong sequence = EntryTrailer.Sequence(trailer);
        ulong stripe = Stripe(sequence);
        bool sameKey = _hasLastKey && key.SequenceEqual(_lastKey.AsSpan(0, _lastKeyBytes));
        kept = trailer;
        if (sameKey && stripe == _lastStripe)
            return false;
        if (!sameKey)
            RememberKey(key);
        _lastStripe = stripe;

        // A newer range tombstone in the same stripe hides this entry from every reader.
        if (tombstones.NewestOver(key, stripe, ref _tombstoneAt) > sequence
            || task.Deleted.NewestOver(key, stripe, ref _deletedAt) > sequence)
        {
            return false;
        }

        if (!IsOldestStripe(sequence) || !task.DropsDeletes || HasDeeper(key))
            return true;
        if (EntryTrailer.Kind(trailer) == EntryKind.Delete)
            return false;
        if (task.ZeroesSequences && tombstones.NewestOver(key, EntryTrailer.SequenceMax, ref _tombstoneAt) == 0)
            kept = EntryTrailer.Of(0, EntryTrailer.Kind(trailer));
        return true;
    }

    /// <summary>Applies the owner's filter. Returns false to drop the entry; may also turn it into a tombstone.</summary>
    private bool TryPass(ReadOnlySpan<byte> key, ref ulong trailer, ref ReadOnlySpan<byte> value)
    {
        ulong sequence = EntryTrailer.Sequence(trailer);
        if (EntryTrailer.Kind(trailer) != EntryKind.Put || !IsOldestStripe(sequence))
            return true;
        bool isBottom = !HasDeeper(key);
        CompactionVerdict verdict = task.Filter!.Decide(key, value, isBottom);
        if (verdict == CompactionVerdict.Keep)
            return true;
        if (isBottom || verdict == CompactionVerdict.DropUnique)
            return false;
        trailer = EntryTrailer.Of(sequence, EntryKind.Delete);
        value = [];
        return true;
    }

    private void Write(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value)
    {
        if (_writer is not null && (_writer.EstimatedBytes >= task.TableBytes || _writer.HashCount >= _keysMax)
            && !KeyGroup.Same(_writer.LastKey, key, task.VersionSuffixBytes))
        {
            byte[] cut = KeyGroup.Start(key, task.VersionSuffixBytes);
            FinishTable(cut.AsSpan().SequenceCompareTo(_writer.LastKey) > 0 ? cut : key.ToArray());
        }

        if (_writer is null)
            (_number, _writer) = newTable();
        _writer.Add(key, trailer, value);
    }

    private void FinishTable(byte[]? cut)
    {
        _writer!.AddTombstones(RestOfTombstones(cut));
        finished(_number, _writer.Finish());
        _writer = null;
        _cut = cut;
    }

    /// <summary>Returns the surviving range tombstones, clipped to the range from the previous split key to the given end.</summary>
    private List<RangeTombstone> RestOfTombstones(byte[]? end)
    {
        List<RangeTombstone> clipped = [];
        foreach (RangeTombstone tombstone in _kept)
        {
            byte[] from = _cut is not null && tombstone.Start.AsSpan().SequenceCompareTo(_cut) < 0 ? _cut : tombstone.Start;
            byte[] to = end is not null && tombstone.End.AsSpan().SequenceCompareTo(end) > 0 ? end : tombstone.End;
            if (from.AsSpan().SequenceCompareTo(to) < 0)
                clipped.Add(new(from, to, tombstone.Sequence));
        }

        clipped.Sort(RangeTombstone.InBlockOrder);
        return clipped;
    }

    private void KeepTombstones(RangeTombstoneSet tombstones)
    {
        ReadOnlySpan<RangeTombstone> all = tombstones.BySequence;
        for (int first = 0, behind; first < all.Length; first = behind)
        {
            ulong stripe = Stripe(all[first].Sequence);
            for (behind = first + 1; behind < all.Length && all[behind].Sequence <= stripe; behind++)
                continue;
            bool mayGo = task.DropsDeletes && IsOldestStripe(all[first].Sequence);
            foreach (RangeTombstone newest in RangeTombstoneSet.Fragment(all[first..behind]))
            {
                if (!mayGo
                    || Array.Exists(task.Deeper, level => Array.Exists(level, table => table.OverlapsGroups(newest.Start, newest.End))))
                    _kept.Add(newest);
            }
        }
    }

    /// <summary>
    /// Identifies a sequence number's stripe by the oldest snapshot that sees it, or by the maximum sequence number if none does.
    /// </summary>
    private ulong Stripe(ulong sequence)
    {
        foreach (ulong snapshot in task.Snapshots)
        {
            if (snapshot >= sequence)
                return snapshot;
        }

        return EntryTrailer.SequenceMax;
    }

    private bool IsOldestStripe(ulong sequence) => task.Snapshots.Length == 0 || sequence <= task.Snapshots[0];

    /// <summary>Whether a deeper level may hold a version of the key. Keys arrive in order, so each level is traversed only once.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    private bool HasDeeper(ReadOnlySpan<byte> key)
    {
        for (int level = 0; level < task.Deeper.Length; level++)
        {
            TableFile[] tables = task.Deeper[level];
            ref int at = ref _deeperAt[level];
            while (at < tables.Length && key.SequenceCompareTo(tables[at].GroupEnd) >= 0)
                at++;
            if (at < tables.Length && key.SequenceCompareTo(tables[at].GroupStart) >= 0)
                return true;
        }

        return false;
    }

    private void RememberKey(ReadOnlySpan<byte> key)
    {
        if (_lastKey.Length < key.Length)
            _lastKey = new byte[Math.Max(key.Length, 2 * _lastKey.Length)];
        key.CopyTo(_lastKey);
        _lastKeyBytes = key.Length;
        _hasLastKey = true;
    }
}
