using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// The iterator that users get: for each key, returns the newest entry visible at a sequence number, unless that entry is deleted.
/// </summary>
/// <remarks>
/// Moving forward, the iterator exposes the merging cursor's current entry and skips the key's older entries on the next move. Moving
/// backward, a key's entries arrive oldest first, so the cursor must run on to the previous key, and key and value are copied. The iterator
/// pins its read state, and so its memory and files, until it is disposed, even after the engine closes. Not thread-safe. <c>MoveNext</c>,
/// <c>Key</c> and <c>Value</c> have fast paths that follow the same rules as <see cref="RangeIterator"/>.
/// </remarks>
internal sealed class LsmIterator : RangeIterator, IBatchIterator
{
    /// <summary>After skipping this many entries, a seek is cheaper than more steps.</summary>
    private const int SkipsBeforeSeek = 16;

    private readonly LsmEnvironment _environment;
    private readonly ScanCursorPool _pool;
    private readonly ReadState _state;
    private readonly ulong _sequence;
    private readonly byte[] _start;
    private readonly byte[]? _end;
    private readonly ulong _endWord;
    private readonly RangeTombstoneSet[] _tombstones;
    private readonly ScanCursors _cursors;
    private readonly MergeCursor _merge;
    private bool _copied;

    /// <param name="environment">The engine's shared state.</param>
    /// <param name="pool">The pool of reusable cursors.</param>
    /// <param name="range">The keys to iterate over.</param>
    /// <param name="state">The read state. The iterator takes over the reference.</param>
    /// <param name="sequence">The highest visible sequence number.</param>
    /// <param name="options">The scan's options, or null.</param>
    public LsmIterator(
        LsmEnvironment environment, ScanCursorPool pool, KeyRange range, ReadState state, ulong sequence, StorageScanOptions? options)
        : base(range)
    {
        _environment = environment;
        _pool = pool;
        _state = state;
        _sequence = sequence;
        _start = range.Start.ToArray();
        _end = range.HasEnd ? range.End.ToArray() : null;
        _endWord = AbbreviatedKey.Of(_end);

        // Every large transaction leaves a tombstone over its staged writes, which must not cost other scans their fast paths.
        _tombstones = state.TombstoneSets() is [_, ..] sets ? Array.FindAll(sets, Overlaps) : [];
        _cursors = pool.Rent();
        _cursors.FillsCache = options?.BypassesCache != true;
        _cursors.Window = options?.Timestamps is { } window ? (window, _end) : (null, null);
        _merge = state.OpenCursors(_cursors);
    }

    public override ReadOnlySpan<byte> Key => CanStep ? CurrentKey : base.Key;

    public override ReadOnlySpan<byte> Value => CanStep ? CurrentValue : base.Value;

    protected override ReadOnlySpan<byte> CurrentKey => _copied ? _cursors.SavedKey : _merge.Key;

    protected override ReadOnlySpan<byte> CurrentValue => _copied ? _cursors.SavedValue : _merge.Value;

    private bool CanStep => IsOnEntry && !_environment.IsDisposed;

    public override bool MoveNext()
    {
        if (!CanStep || _copied)
            return base.MoveNext();
        LeaveEntry();
        MergeCursor merge = _merge;
        _cursors.SaveKey(merge.Key);
        merge.MoveNext();

        // Fast path: usually the next entry is a visible value of a different key.
        ReadOnlySpan<byte> key = merge.Key;
        bool isPlain = merge.IsValid && _tombstones.Length == 0 && EntryTrailer.Sequence(merge.Trailer) <= _sequence
            && EntryTrailer.Kind(merge.Trailer) == EntryKind.Put && !ShortBytes.AreEqual(key, _cursors.SavedKey);
        return Settle(isPlain ? _end is null || IsBefore(key, _end) : FindForward(skipsKey: true));
    }

    public ReadAheadBatch? ReadAhead()
    {
        if (!CanStep || _copied || _tombstones.Length > 0)
            return null;
        LeaveEntry();
        bool hasMoved = _merge.TryReadAhead(_cursors.Ahead, _sequence, _end);
        Settle(onEntry: true);
        return hasMoved ? _cursors.Ahead : null;
    }

    private bool Overlaps(RangeTombstoneSet tombstones) => tombstones.Overlaps(_start, _end);

    // The end of the range is usually far away, so the first eight bytes decide.
    private bool IsBefore(ReadOnlySpan<byte> key, byte[] end) =>
        AbbreviatedKey.Of(key) is var word && word != _endWord ? word < _endWord : key.SequenceCompareTo(end) < 0;

    protected override void ThrowIfUnusable()
    {
        base.ThrowIfUnusable();
        _environment.ThrowIfDisposed();
    }

    protected override bool ToFirstAtOrAfter(ReadOnlySpan<byte> key)
    {
        _merge.Seek(key, EntryTrailer.Visible(_sequence));
        return FindForward(skipsKey: false);
    }

    protected override bool SkipTo(ReadOnlySpan<byte> key)
    {
        if (_copied)
            return ToFirstAtOrAfter(key);
        _merge.SkipTo(key, EntryTrailer.Visible(_sequence));
        return FindForward(skipsKey: false);
    }

    protected override bool ToLastAtOrBefore(ReadOnlySpan<byte> key)
    {
        _merge.SeekBefore(key, EntryTrailer.Oldest);
        return FindBackward();
    }

    protected override bool ToLastBefore(ReadOnlySpan<byte> key)
    {
        _merge.SeekBefore(key, EntryTrailer.Newest);
        return FindBackward();
    }

    protected override bool ToLast()
    {
        _merge.SeekLast();
        return FindBackward();
    }

    protected override bool ToNext()
    {
        if (_copied)
        {
            // The cursor was moving backward. Reverse it by seeking past all entries of the current key.
            _merge.Seek(_cursors.SavedKey, EntryTrailer.Oldest);
            return FindForward(skipsKey: false);
        }

        _cursors.SaveKey(_merge.Key);
        _merge.MoveNext();
        return FindForward(skipsKey: true);
    }

    protected override bool ToPrevious()
    {
        if (!_copied)
        {
            _cursors.SaveKey(_merge.Key);
            _merge.SeekBefore(_cursors.SavedKey, EntryTrailer.Newest);
        }

        return FindBackward();
    }

    protected override void Release()
    {
        _cursors.Close();
        _pool.Return(_cursors);
        _state.Release();
    }

    /// <param name="skipsKey">Whether to skip the remaining entries of the saved key.</param>
    private bool FindForward(bool skipsKey)
    {
        _copied = false;
        int skips = 0;
        while (_merge.IsValid)
        {
            ReadOnlySpan<byte> key = _merge.Key;
            if (_end is not null && key.SequenceCompareTo(_end) >= 0)
                return false;
            ulong trailer = _merge.Trailer;
            ulong sequence = EntryTrailer.Sequence(trailer);
            if (skipsKey && key.SequenceEqual(_cursors.SavedKey))
            {
                if (++skips < SkipsBeforeSeek)
                {
                    _merge.MoveNext();
                }
                else
                {
                    skips = 0;
                    _merge.Seek(_cursors.SavedKey, EntryTrailer.Oldest);
                }

                continue;
            }

            if (sequence <= _sequence)
            {
                if (EntryTrailer.Kind(trailer) == EntryKind.Put && !IsCovered(key, sequence))
                    return true;
                _cursors.SaveKey(key);
                skipsKey = true;
                skips = 0;
            }
            else if (++skips >= SkipsBeforeSeek)
            {
                // The key was overwritten many times since the snapshot, so seek directly to the visible entry.
                skips = 0;
                skipsKey = false;
                _cursors.SaveKey(key);
                _merge.Seek(_cursors.SavedKey, EntryTrailer.Visible(_sequence));
                continue;
            }

            _merge.MoveNext();
        }

        return false;
    }

    private bool FindBackward()
    {
        bool found = false, hasKey = false;
        int skips = 0;
        _copied = true;
        while (_merge.IsValid)
        {
            ReadOnlySpan<byte> key = _merge.Key;
            if (!hasKey || !key.SequenceEqual(_cursors.SavedKey))
            {
                if (found || key.SequenceCompareTo(_start) < 0)
                    break;
                _cursors.SaveKey(key);
                hasKey = true;
                skips = 0;
            }
            else if (++skips >= SkipsBeforeSeek)
            {
                if (TryTakeNewest())
                    return true;
                found = hasKey = false;
                continue;
            }

            ulong trailer = _merge.Trailer;
            ulong sequence = EntryTrailer.Sequence(trailer);
            if (sequence <= _sequence)
            {
                found = EntryTrailer.Kind(trailer) == EntryKind.Put && !IsCovered(key, sequence);
                if (found)
                    _cursors.SaveValue(_merge.Value);
            }

            _merge.MovePrevious();
        }

        return found;
    }

    /// <summary>
    /// For a key with many entries, finds the visible one with a forward seek, then repositions the cursor to continue backward before the
    /// key.
    /// </summary>
    private bool TryTakeNewest()
    {
        _merge.Seek(_cursors.SavedKey, EntryTrailer.Visible(_sequence));
        bool found = _merge.IsValid && _merge.Key.SequenceEqual(_cursors.SavedKey) && EntryTrailer.Kind(_merge.Trailer) == EntryKind.Put
            && !IsCovered(_merge.Key, EntryTrailer.Sequence(_merge.Trailer));
        if (found)
            _cursors.SaveValue(_merge.Value);
        _merge.SeekBefore(_cursors.SavedKey, EntryTrailer.Newest);
        return found;
    }

    private bool IsCovered(ReadOnlySpan<byte> key, ulong sequence)
    {
        foreach (RangeTombstoneSet tombstones in _tombstones)
        {
            if (tombstones.NewestOver(key, _sequence) > sequence)
                return true;
        }

        return false;
    }
}
