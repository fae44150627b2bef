using System.Threading.Channels;

namespace ShardForge.Follow.Changes;

/// <summary>The changes between the one reader and the one applier. The reader waits while they weigh too much.</summary>
internal sealed class ChangeQueue
{
    /// <summary>The weight of one batch. It is below the size at which ShardForge stages a transaction, and so writes it twice.</summary>
    public const int WeightMax = 4 << 20;

    private readonly Channel<Change> _changes = Channel.CreateUnbounded<Change>(new() { SingleReader = true, SingleWriter = true });
    private readonly Channel<bool> _room = Channel.CreateBounded<bool>(1);
    private long _weight;

    public bool HasChanges => _changes.Reader.TryPeek(out _);

    public void Add(Change change)
    {
        Interlocked.Add(ref _weight, change.Weight);
        _changes.Writer.TryWrite(change);
    }

    public async ValueTask AddAsync(Change change, CancellationToken cancellationToken)
    {
        Add(change);
        while (Interlocked.Read(ref _weight) > WeightMax)
            await _room.Reader.ReadAsync(cancellationToken);
    }

    public void Complete() => _changes.Writer.Complete();

    /// <returns>The next change, or null if none has arrived.</returns>
    public Change? TryTake()
    {
        if (!_changes.Reader.TryRead(out Change? change))
            return null;
        long weight = Interlocked.Add(ref _weight, -change.Weight);
        if (weight <= WeightMax / 2 && weight + change.Weight > WeightMax / 2)
            _room.Writer.TryWrite(true);
        return change;
    }

    /// <returns>False if no more changes will come.</returns>
    public ValueTask<bool> WaitAsync(CancellationToken cancellationToken) => _changes.Reader.WaitToReadAsync(cancellationToken);
}
