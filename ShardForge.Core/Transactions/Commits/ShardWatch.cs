using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>Keeps a commit from waiting for a lost shard while it holds a system row, which other databases need (R270, R271).</summary>
/// <remarks>
/// DDL waits for its shards before it locks the version row. If one is lost afterwards, <see cref="Lost"/> ends the commit's waits after
/// one operation timeout. A plain timeout would also end the validation of a large table, whose shards answer all the while.
/// </remarks>
internal sealed class ShardWatch
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(500);

    private readonly TransactionContext _context;
    private readonly Slot[] _slots;
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private ShardWatch(TransactionContext context, Slot[] slots) => (_context, _slots) = (context, slots);

    /// <summary>Cancelled when a shard has not answered for an operation timeout, or when the node is cut off or stops.</summary>
    public CancellationToken Lost { get; private set; }

    /// <summary>Waits until the leaders of some slots have answered, and then watches them until <see cref="End"/> is called.</summary>
    /// <returns>The watch, or null if all slots are in the catalog's shard.</returns>
    /// <exception cref="ShardUnavailableException">A shard has not answered within the deadline.</exception>
    public static async ValueTask<ShardWatch?> StartAsync(TransactionContext context, IEnumerable<SlotRange> needed, Deadline deadline)
    {
        if (Create(context, needed) is not { } watch)
            return null;
        await watch.PingAsync(deadline).ConfigureAwait(false);
        context.Background.Track(watch.RunAsync());
        return watch;
    }

    /// <summary>Like <see cref="StartAsync"/>, but does not wait. A watch that ends within half a second sends nothing.</summary>
    public static ShardWatch? Start(TransactionContext context, IEnumerable<SlotRange> needed)
    {
        ShardWatch? watch = Create(context, needed);
        if (watch is not null)
            context.Background.Track(watch.RunAsync());
        return watch;
    }

    public void End() => _ended.TrySetResult();

    private static ShardWatch? Create(TransactionContext context, IEnumerable<SlotRange> needed)
    {
        ShardMap map = context.Router.Maps.Current!;
        Slot[] slots = [.. needed.SelectMany(range => map.FindAll(range)).Where(static shard => !shard.Slots.Contains(Slot.OfCatalog))
            .Select(static shard => new Slot(shard.Slots.First)).Distinct()];
        return slots.Length == 0 ? null : new ShardWatch(context, slots);
    }

    private async Task RunAsync()
    {
        using CancellationTokenSource lost = CancellationTokenSource.CreateLinkedTokenSource(
            _context.Router.Majority?.CutOff is { IsCancellationRequested: false } cutOff ? cutOff : _context.Stopping);
        Lost = lost.Token;
        try
        {
            while (true)
            {
                await _ended.Task.WaitAsync(s_pause, Lost).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (_ended.Task.IsCompleted || Lost.IsCancellationRequested)
                    return;
                using Deadline deadline = _context.StartBackground();
                await PingAsync(deadline).ConfigureAwait(false);
            }
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            await lost.CancelAsync().ConfigureAwait(false);
        }
    }

    private Task PingAsync(Deadline deadline) => Task.WhenAll(
        _slots.Select(slot => _context.Router.ReadAsync(new PingRequest(), (_, map) => map.Find(slot), deadline).AsTask()));
}
