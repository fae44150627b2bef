using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The numbers of one sequence that this node has durably reserved and not yet handed out. Thread-safe.</summary>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class SequenceBlock(long stateId)
{
    private readonly Lock _gate = new();
    private byte[]? _stored;
    private Guid _reservation, _series;
    private bool _isSurrendered;
    private SequenceRule _rule;
    private NumberRun _left;
    private long _given;

    public SharedKey Row { get; } = new(SequenceState.KeyOf(stateId));

    /// <summary>The semaphore that lets only one call at a time reserve the next block.</summary>
    public SemaphoreSlim Reserving { get; } = new(1, 1);

    /// <summary>How many numbers this node has given out since it started.</summary>
    public long GivenCount { get; private set; }

    public bool HasNumbers
    {
        get
        {
            lock (_gate)
                return _left.Count > 0;
        }
    }

    /// <summary>Takes numbers if the block has that many, and the sequence's row is still the one that reserved it.</summary>
    /// <remarks><paramref name="stored"/> must have been read after the call began, or be null if no other session can call.</remarks>
    public bool TryTake(SequenceRule rule, byte[]? stored, long count, out NumberRun numbers)
    {
        lock (_gate)
        {
            numbers = default;
            if (_left.Count < count || _rule != rule || (stored is not null && !stored.AsSpan().SequenceEqual(_stored)))
                return false;
            numbers = Take(count);
            return true;
        }
    }

    /// <summary>Starts the block whose reservation was just committed, and takes its first numbers.</summary>
    /// <remarks><paramref name="replaced"/> is the reservation that the sequence's row had before, if any.</remarks>
    public NumberRun Fill(SequenceRule rule, Guid replaced, SequenceState reserved, NumberRun numbers, long count)
    {
        lock (_gate)
        {
            if (replaced != _reservation || rule != _rule || numbers.First != (Int128)_given + rule.Increment)
                _series = reserved.Reservation;
            (_rule, _stored, _reservation, _isSurrendered) = (rule, reserved.Write(), reserved.Reservation, false);
            _left = numbers with { Series = _series };
            return Take(count);
        }
    }

    /// <summary>Takes unused numbers back, if they are the last that were given out and nobody has continued after them (R111).</summary>
    public bool TryTakeBack(NumberRun numbers)
    {
        lock (_gate)
        {
            Int128 before = (Int128)numbers.First - numbers.Increment;
            if (_isSurrendered || numbers.Series != _series || numbers.Last != _given || before < _rule.Min || before > _rule.Max)
                return false;
            (_left, _given) = (numbers with { Count = numbers.Count + _left.Count }, (long)before);
            return true;
        }
    }

    /// <summary>Returns the last number handed out under a reservation, or null if this block belongs to another reservation.</summary>
    /// <remarks>
    /// With <paramref name="surrenders"/>, the rest of the block is discarded, so the caller may continue after that number.
    /// </remarks>
    public long? FindLastGiven(Guid reservation, bool surrenders)
    {
        lock (_gate)
        {
            if (reservation != _reservation)
                return null;
            if (surrenders)
                (_left, _isSurrendered) = (default, true);
            return _given;
        }
    }

    public void Discard()
    {
        lock (_gate)
            (_left, _isSurrendered) = (default, true);
    }

    private NumberRun Take(long count)
    {
        (NumberRun taken, _left) = _left.Split(count);
        _given = taken.Last;
        GivenCount += Math.Min(taken.Count, int.MaxValue);
        return taken;
    }
}
