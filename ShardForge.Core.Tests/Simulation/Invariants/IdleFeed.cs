namespace ShardForge.Tests.Simulation;

/// <summary>A feed in a healthy cluster without clients. It must not keep the nodes busy, and must still hear of a write at once.</summary>
internal sealed class IdleFeed : IAsyncDisposable
{
    private const string Prefix = "idle/";
    private const int Tries = 3;

    private static readonly TimeSpan s_promptly = TimeSpan.FromMilliseconds(300);

    private readonly Machine _machine;
    private Client? _watcher;
    private int _changes;

    private IdleFeed(Machine machine) => _machine = machine;

    private bool IsOpen => _watcher is { Running: not null, Node.Process.IsDead: false };

    public static async Task<IdleFeed> OpenAsync(World world, Dice dice)
    {
        IdleFeed feed = new(dice.Pick(world.Serving));
        await feed._machine.CallAsync(node =>
        {
            Report.Watch(feed.WatchAsync(feed._watcher = new(world, node, "IdleFeed", dice.Split())));
            return Task.FromResult(true);
        });
        await Task.Delay(dice.AnyScale(30, 600));
        return feed;
    }

    /// <summary>Fails the run if several writes in a row are late. One can meet a move that the cluster has begun by itself.</summary>
    public async Task CheckAsync(World world, Dice dice)
    {
        for (int left = Tries; IsOpen; left--)
        {
            if (left == 0)
                Report.Fail($"In an idle cluster, {Tries} writes each take over {s_promptly.TotalMilliseconds} ms to reach a feed.");
            int before = _changes;
            Outcome written = await dice.Pick(world.Serving).CallAsync(node => new Client(world, node, "IdleFeed", dice.Split())
                .CallAsync("writes", CallKind.Writes, token => node.Db!.PutAsync(Prefix + dice.Letters(3), "", token).AsTask()),
                World.RecoveryLimit);
            for (TimeSpan end = Scheduler.Now + s_promptly; _changes == before && Scheduler.Now < end;)
                await Task.Delay(10);
            if (_changes > before || written != Outcome.Done)
                return;
            await Task.Delay(dice.Milliseconds(1_000, 3_000));
        }
    }

    public async ValueTask DisposeAsync()
    {
        if (IsOpen)
            Scheduler.Post(_watcher!.Node.Process, TimeSpan.Zero, _watcher.Stop);
        await World.UntilAsync("a cancelled feed has ended", () => Task.FromResult(IsOpen ? _machine.Name : null));
    }

    private Task<Outcome> WatchAsync(Client client) => client.CallAsync("watches", CallKind.Endless, async token =>
    {
        WatchOptions rarely = new() { ProgressInterval = TimeSpan.FromMinutes(1) };
        await foreach (ChangeSet set in client.Db.WatchAsync(Prefix, await client.Db.GetFeedPositionAsync(token), rarely, token))
            _changes += set.Changes.Count;
    });
}
