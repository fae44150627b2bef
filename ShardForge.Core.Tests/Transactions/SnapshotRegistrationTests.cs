using ShardForge.Common;
using ShardForge.Metadata.History;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Reads;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests that a read keeps the history of its own timestamp, and is answered at no other.</summary>
internal sealed class SnapshotRegistrationTests
{
    [Test]
    public async Task R28_A_running_read_holds_the_history_of_its_timestamp_and_releases_it_at_its_end(
        [Values("many", "scan", "transaction")] string kind, [Values] bool isPast)
    {
        await using StubTable table = new();
        StubShards world = table.World;
        Timestamp? at = isPast ? new Timestamp(40) : null;
        HeldStep step = world.Hold(static _ => true);
        Task reading = kind switch
        {
            "many" => world.Client.GetManyAsync([world.Key(1), world.Key(2)], new() { AtTimestamp = at }, default).AsTask(),
            "scan" => world.Client.ScanAsync(new PlacedRange(StubTable.All), new() { AtTimestamp = at }, default).ToListAsync().AsTask(),
            _ => world.Client.RunInTransactionAsync(static (transaction, token) => transaction.GetAsync(Row(1), token).AsTask(),
                new() { AtTimestamp = at }, default),
        };
        await step.Reached;
        Assert.That(world.Context.Snapshots.Oldest()?.Value, Is.LessThanOrEqualTo(isPast ? 40 : 101));
        step.Open();
        await reading;
        Assert.That(world.Context.Snapshots.Oldest(), Is.Null);
    }

    [Test]
    public async Task R145_A_refresh_gives_up_only_the_history_that_no_other_transaction_needs()
    {
        await using StubShards world = new();
        ClientTransaction first = world.Begin();
        await world.NextAsync(default);
        ClientTransaction second = world.Begin();
        first.RefreshTo(new(105));
        second.MoveTo(new(110));
        Assert.That(world.Context.Snapshots.Oldest(), Is.EqualTo(new Timestamp(101)));
        second.Rollback();
        Assert.That(world.Context.Snapshots.Oldest(), Is.EqualTo(new Timestamp(105)));
        first.Rollback();
        first.Registration.MoveTo(new(120), openedAt: 0);
        Assert.That(world.Context.Snapshots.Oldest(), Is.Null);
    }

    [Test]
    public async Task R81_A_leased_value_answers_only_from_its_version_up_to_the_last_known_timestamp()
    {
        await using StubShards world = new();
        world.Answer = static _ => Status(ShardStatus.Ok, 50) with { Value = [1] };
        KeyLease lease = new(world.Context, Row(1), "client");
        lease.Enable(true);
        using CancellationTokenSource limit = new(Limit);
        while (!lease.TryGet(new(50), out _))
            await Task.Delay(1, limit.Token);
        Assert.That(lease.TryGet(new(49), out _), Is.False);
        Assert.That(lease.TryGet(new(101), out _), Is.False);
    }

    [Test]
    public async Task Many_keys_are_filled_into_their_own_places_across_batches_and_a_split()
    {
        await using StubTable table = new(splitsAt: 5);
        byte[][] keys = [.. Enumerable.Range(0, 900).Select(static i => StubTable.Key(i % 47))];
        byte[] own = [99];
        byte[]?[] values = await table.World.Context.Reads.FillAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)key)],
            [.. Enumerable.Range(0, 900).Where(static i => i % 3 != 0)], [.. keys.Select(_ => own)], new(100), true, default);
        Assert.That(values, Is.EqualTo(keys.Select((key, i) => i % 3 == 0 ? own : table.Rows.GetValueOrDefault(key))));
    }

    [Test]
    public async Task R54_Every_shard_is_sent_the_limits_that_the_holds_leave_with_the_number_of_their_list(
        [Values(HoldKind.History, HoldKind.Deletes)] HoldKind kind)
    {
        await using StubShards world = new();
        HistoryHold hold = new("backup", kind, new(30), "client", "", new(30), Timestamp.Max);
        ulong? number = await world.Context.Holds!.SetAsync(new(hold, new(100), IsRenewal: false, Drops: ""), default);
        using Deadline deadline = world.Context.StartDeadline(default);
        await HistoryLimits.RaiseAsync(world.Context, new(100), new(80), deadline);
        Assert.That(world.ShardsOf(request => request is TransactionRequest { Question: TransactionRequestKind.HeldLimit } limit
            && limit.Transaction == new OperationId(number!.Value, 30) && limit.Timestamp.Value == (kind == HoldKind.History ? 30UL : 80)),
            Is.EqualTo([1, 2]));
    }
}
