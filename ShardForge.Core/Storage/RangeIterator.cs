namespace ShardForge.Storage;

/// <summary>
/// Base class with the engine-independent rules of <see cref="IStorageIterator"/>: range bounds, position states and disposal checks.
/// </summary>
/// <remarks>
/// <code>
/// before the first ──MoveNext, Seek…──▶ on an entry ──a move or seek that finds nothing──▶ past an end
///                                            ▲──────────────────── Seek… ─────────────────────┘
/// </code>
/// Past an end, every move returns false. A subclass moves over all keys of the engine and need not know the range.
/// </remarks>
internal abstract class RangeIterator : IStorageIterator
{
    private readonly KeyRange _range;
    private Place _place;

    protected RangeIterator(KeyRange range)
    {
        StorageArguments.CheckRange(range);
        _range = range;
    }

    private enum Place
    {
        BeforeFirst,
        OnEntry,
        PastEnd,
    }

    public virtual ReadOnlySpan<byte> Key
    {
        get
        {
            RequireEntry();
            return CurrentKey;
        }
    }

    public virtual ReadOnlySpan<byte> Value
    {
        get
        {
            RequireEntry();
            return CurrentValue;
        }
    }

    /// <summary>The key at the subclass's current position.</summary>
    protected abstract ReadOnlySpan<byte> CurrentKey { get; }

    /// <summary>The value at the subclass's current position.</summary>
    protected abstract ReadOnlySpan<byte> CurrentValue { get; }

    protected bool IsDisposed { get; private set; }

    /// <summary>Whether the iterator is positioned on an entry. False after disposal.</summary>
    protected bool IsOnEntry => _place == Place.OnEntry;

    public virtual bool MoveNext()
    {
        Place from = BeginMove();
        return from switch
        {
            Place.BeforeFirst => First(),
            Place.OnEntry => SettleForward(ToNext()),
            _ => false,
        };
    }

    public bool MovePrevious()
    {
        Place from = BeginMove();
        return from == Place.OnEntry && SettleBackward(ToPrevious());
    }

    public bool SeekFirst()
    {
        _ = BeginMove();
        return First();
    }

    public bool SeekLast()
    {
        _ = BeginMove();
        return Last();
    }

    public bool Seek(ReadOnlySpan<byte> key)
    {
        Place from = BeginMove();
        StorageArguments.CheckBound(key);
        if (from == Place.OnEntry && key.SequenceCompareTo(CurrentKey) > 0)
            return SettleForward(SkipTo(key));
        if (key.SequenceCompareTo(_range.Start.Span) <= 0)
            return First();
        return !_range.IsEmpty && SettleForward(ToFirstAtOrAfter(key));
    }

    public bool SeekForPrevious(ReadOnlySpan<byte> key)
    {
        _ = BeginMove();
        StorageArguments.CheckBound(key);
        if (_range.HasEnd && key.SequenceCompareTo(_range.End.Span) >= 0)
            return Last();
        return !_range.IsEmpty && SettleBackward(ToLastAtOrBefore(key));
    }

    public void Dispose()
    {
        if (IsDisposed)
            return;
        IsDisposed = true;
        _place = Place.PastEnd;
        Release();
    }

    /// <summary>Throws if the iterator, or what it reads, has been disposed.</summary>
    protected virtual void ThrowIfUnusable() => ObjectDisposedException.ThrowIf(IsDisposed, typeof(IStorageIterator));

    protected abstract bool ToFirstAtOrAfter(ReadOnlySpan<byte> key);

    /// <summary>Like <see cref="ToFirstAtOrAfter"/>, for a key that lies after the current entry.</summary>
    protected virtual bool SkipTo(ReadOnlySpan<byte> key) => ToFirstAtOrAfter(key);

    protected abstract bool ToLastAtOrBefore(ReadOnlySpan<byte> key);

    protected abstract bool ToLastBefore(ReadOnlySpan<byte> key);

    protected abstract bool ToLast();

    /// <summary>Moves from the current entry to the next.</summary>
    protected abstract bool ToNext();

    /// <summary>Moves from the current entry to the previous one.</summary>
    protected abstract bool ToPrevious();

    /// <summary>Releases the underlying data. Called once.</summary>
    protected abstract void Release();

    /// <summary>Invalidates the position until the move succeeds, so that a move that throws leaves no half-moved cursor.</summary>
    /// <returns>The state before the move.</returns>
    private Place BeginMove()
    {
        ThrowIfUnusable();
        Place from = _place;
        _place = Place.PastEnd;
        return from;
    }

    /// <summary>Invalidates the position until <see cref="Settle"/>, for a subclass that implements a move itself.</summary>
    protected void LeaveEntry() => _place = Place.PastEnd;

    private bool First() => !_range.IsEmpty && SettleForward(ToFirstAtOrAfter(_range.Start.Span));

    private bool Last() => !_range.IsEmpty && SettleBackward(_range.HasEnd ? ToLastBefore(_range.End.Span) : ToLast());

    private bool SettleForward(bool found) => Settle(found && (!_range.HasEnd || CurrentKey.SequenceCompareTo(_range.End.Span) < 0));

    private bool SettleBackward(bool found) => Settle(found && CurrentKey.SequenceCompareTo(_range.Start.Span) >= 0);

    /// <summary>Completes a move by recording whether it found an entry.</summary>
    protected bool Settle(bool onEntry)
    {
        _place = onEntry ? Place.OnEntry : Place.PastEnd;
        return onEntry;
    }

    private void RequireEntry()
    {
        ThrowIfUnusable();
        if (_place != Place.OnEntry)
            throw new InvalidOperationException("The iterator is on no entry: it has not been moved yet, or its last move returned false.");
    }
}
