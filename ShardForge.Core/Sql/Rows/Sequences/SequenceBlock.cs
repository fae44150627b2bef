using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Rows.Sequences;

/// <summary>The numbers of one sequence that this node has durably reserved and not yet handed out. Thread-safe.</summary>
[SuppressMessage("Design", "CA1001", Justification = "A semaphore without a wait handle holds nothing.")]
internal sealed class SequenceBlock(long stateId)
{
    // A block starts with as many numbers as PostgreSQL may lose in a crash, and grows to an eighth of those handed out so far.
    private const int NumbersMin = 32, NumbersMax = 16_384;

    private readonly Lock _gate = new();
    private byte[]? _stored;

    // The extension that is being written, or whose write has failed and may still have been committed.
    private volatile BlockExtension? _extension;
    private Guid _reservation;
    private bool _isSurrendered;
    private SequenceRule _rule;
    private NumberRun _left;
    private long _given;

    public SharedKey Row { get; } = new(SequenceState.KeyOf(stateId));

    /// <summary>The semaphore that lets only one call at a time reserve the next block, or extend this one.</summary>
    public SemaphoreSlim Reserving { get; } = new(1, 1);

    /// <summary>How many numbers this node has given out since it started.</summary>
    public long GivenCount { get; private set; }

    /// <summary>The extension whose commit is not known, if any.</summary>
    public BlockExtension? Extension => _extension;

    public bool HasNumbers
    {
        get
        {
            lock (_gate)
                return _left.Count > 0 || _extension is not null;
        }
    }

    /// <summary>Returns how many numbers may be reserved and unused: at most half of the rest, so that a crash cannot exhaust it.</summary>
    public long SizeWithin(NumberRun rest) => Math.Min(Math.Clamp(GivenCount / 8, NumbersMin, NumbersMax), rest.Count / 2);

    /// <summary>Takes numbers if the block has that many, and the sequence's row is still the one that reserved it.</summary>
    /// <remarks><paramref name="stored"/> must have been read after the call began, or be null if no other session can call.</remarks>
    public bool TryTake(SequenceRule rule, byte[]? stored, long count, out NumberRun numbers)
    {
        lock (_gate)
        {
            numbers = default;
            if (_left.Count < count || _rule != rule || (stored is not null && !IsOwn(stored)))
                return false;
            numbers = Take(count);
            return true;
        }
    }

    /// <summary>Starts the block whose reservation was just committed, and takes its first numbers.</summary>
    public NumberRun Fill(SequenceRule rule, SequenceState reserved, NumberRun numbers, long count)
    {
        lock (_gate)
        {
            (_rule, _stored, _reservation, _isSurrendered) = (rule, reserved.Write(), reserved.Reservation, false);
            (_left, _extension) = (numbers, null);
            return Take(count);
        }
    }

    /// <summary>Plans to top the block up to its size, if half of it is used and calls of this size can live on the other half.</summary>
    /// <returns>The extension, for which the caller now holds <see cref="Reserving"/>, or null if none is due.</returns>
    public BlockExtension? BeginExtension(long callCount, string node)
    {
        lock (_gate)
        {
            if (_isSurrendered || _extension is not null || _left.Count > Math.Clamp(GivenCount / 8, NumbersMin, NumbersMax) / 2)
                return null;
            NumberRun rest = (_rule with { IsCycle = false }).After(new SequenceState(_given, IsCalled: true));
            long size = SizeWithin(rest);
            if (Math.Max(_left.Count, callCount) > size / 2 || !Reserving.Wait(0, CancellationToken.None))
                return null;
            SequenceState extended = new(rest.Split(size).Taken.Last, IsCalled: true) { Node = node, Reservation = _reservation };
            return _extension = new BlockExtension(_stored!, extended.Write(), size - _left.Count);
        }
    }

    /// <summary>Adds the numbers of the extension that was just committed, unless the block has been surrendered meanwhile.</summary>
    public void Extend(BlockExtension extension)
    {
        lock (_gate)
        {
            Invariant.Check(extension == _extension);
            (_stored, _extension) = (extension.After, null);
            if (!_isSurrendered)
                _left = _left with { Count = _left.Count + extension.Count };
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

    private bool IsOwn(ReadOnlySpan<byte> stored) =>
        stored.SequenceEqual(_stored) || (_extension is { } extension && stored.SequenceEqual(extension.After));

    private NumberRun Take(long count)
    {
        (NumberRun taken, _left) = _left.Split(count);
        _given = taken.Last;
        GivenCount += Math.Min(taken.Count, int.MaxValue);
        return taken;
    }
}

/// <summary>A write that moves the end of a block forward, and keeps its reservation id (R113).</summary>
/// <param name="Before">The value that the sequence's row must still have.</param>
/// <param name="After">The row's new value.</param>
/// <param name="Count">How many numbers the block gains.</param>
internal sealed record BlockExtension(byte[] Before, byte[] After, long Count)
{
    /// <summary>The transaction that last tried to write it, or null before the first one.</summary>
    public ClientTransaction? Writer { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }
}
