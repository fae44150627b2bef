using System.Buffers.Binary;
using System.Net;
using System.Text;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Session.Slots;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>A slot moves as far as its consumer allows, and no further (R170, R171).</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SlotProgressTests
{
    private readonly SkippingTime _time = new();
    private ShardForgeCluster _node = null!;
    private SlotConsumer _consumer = null!;

    private StoreClient Client => _node.Node.Sql.Client;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new()
        {
            Durable = false,
            ShardCount = 1,
            TimeProvider = _time,
            Postgres = new() { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        await _node.RunAsync("create table t (id int primary key); create publication p for all tables");
        await _node.RunAsync("select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
        await _node.RunAsync("insert into t values (1)");
        await _node.RunAsync("insert into t values (2)");
        _consumer = await SlotConsumer.ConnectAsync(_node);
    }

    [TearDown]
    public async Task CloseAsync()
    {
        _consumer.Dispose();
        await _node.DisposeAsync();
    }

    [Test]
    public async Task R170_A_quiet_slot_follows_its_stream_only_if_every_transaction_is_confirmed([Values(0, 1)] int last)
    {
        ulong[] ends = await ReadEndsAsync();
        await _consumer.StartAsync();
        await _consumer.ReadTransactionAsync();
        await _consumer.ReadTransactionAsync();
        Timestamp reached = await PassQuietTimeAsync();
        await _consumer.ConfirmAsync(ends[last]);
        await StopAsync();

        ReplicationSlot slot = await ReadSlotAsync();
        Assert.That(slot.Confirmed.Value, Is.EqualTo(ends[last]));
        Assert.That(slot.Start, last == 0 ? Is.EqualTo(slot.Confirmed) : Is.AtLeast(reached));
        await _node.RunAsync("insert into t values (3)");
        Assert.That(await ReadFirstAsync(), Is.EqualTo($"I t {last + 2}"));
    }

    [Test]
    public async Task R170_A_quiet_slot_keeps_the_transactions_that_a_requested_position_has_skipped()
    {
        ulong[] ends = await ReadEndsAsync();
        await _consumer.Client.SendAsync(
            RawClient.Query($"START_REPLICATION SLOT s LOGICAL {Show(ends[1])} (proto_version '1', publication_names 'p')"));
        await _consumer.Client.ReadAsync('W');
        await PassQuietTimeAsync();
        await _consumer.ConfirmAsync(ends[0]);
        await StopAsync();
        Assert.That(await ReadFirstAsync(), Is.EqualTo("I t 2"));
    }

    [Test]
    public async Task R170_A_slot_delivers_the_commit_at_its_position_and_none_below()
    {
        ulong[] ends = await ReadEndsAsync();
        await AdvanceAsync(ends[0] - 1);
        Assert.That(await ReadFirstAsync(), Is.EqualTo("I t 1"));
        await AdvanceAsync(ends[0]);
        Assert.That(await ReadFirstAsync(), Is.EqualTo("I t 2"));
        Assert.That(await SqlCalls.StateAsync(AdvanceAsync(ends[0] - 1)), Is.EqualTo("55000"));

        // The hold may already have followed the later start.
        await ReplicationSlot.ChangeAsync(Client, "s", slot => slot! with { Start = new(ends[1]) }, default);
        await AdvanceAsync(ends[0] + 1);
        ReplicationSlot slot = await ReadSlotAsync();
        Assert.That((slot.Confirmed.Value, slot.Start.Value), Is.EqualTo((ends[0] + 1, ends[1])));
    }

    [Test]
    public async Task R171_A_stream_stores_no_position_in_a_later_slot_of_the_same_name()
    {
        await _consumer.StartAsync();
        await _consumer.ReadTransactionAsync();
        ReplicationSlot? later = await ReplicationSlot.ChangeAsync(Client, "s", static slot => slot! with { Id = -1 }, default);
        await _consumer.ConfirmAsync(_consumer.End);
        Assert.That(await _consumer.Client.ReadAsync('E'), Does.Contain("C55006\0"));
        Assert.That((await ReadSlotAsync()).Confirmed, Is.EqualTo(later!.Confirmed));
    }

    [Test]
    public async Task A_slot_beyond_its_limit_has_ten_minutes_after_a_start_to_catch_up()
    {
        Timestamp now = await Client.TakeTimestampAsync(default);
        Timestamp old = new(now.Value - (3UL * 24 * 3_600_000 / 64 * ReplicationSlot.Reach));
        await ReplicationSlot.ChangeAsync(Client, "s", slot => slot! with { Confirmed = old, Start = old }, default);
        SlotUpkeep upkeep = new(_node.Node.Sql);
        HistoryHolds holds = new(Client);
        await RunUntilAsync(() => holds.All.All(hold => hold.Expires.Time < now.Time.AddHours(1)), "the hold to be shortened");
        Assert.That((await ReadSlotAsync()).IsLost, Is.False);
        Assert.That(holds.All.Single().Expires.Time, Is.GreaterThan(now.Time.AddMinutes(8)));

        _time.Skip(11 * 60);
        await SqlCalls.UntilAsync(
            async () =>
            {
                _time.Skip(5);
                await upkeep.RunAsync();
                return (await ReadSlotAsync()).IsLost;
            },
            "the slot to be invalidated");

        Task RunUntilAsync(Func<bool> isDone, string what) => SqlCalls.UntilAsync(
            async () =>
            {
                await upkeep.RunAsync();
                return isDone();
            },
            what);
    }

    private static string Show(ulong position) => $"{position >> 32:X}/{position & uint.MaxValue:X}";

    private Task<string> AdvanceAsync(ulong to) => _node.RunAsync($"select end_lsn from pg_replication_slot_advance('s', '{Show(to)}')");

    private async Task<ReplicationSlot> ReadSlotAsync() => (await ReplicationSlot.ReadAllAsync(Client, default)).Single();

    private async Task StopAsync()
    {
        await _consumer.EndAsync();
        Assert.That(await _consumer.Client.ReadAsync(), Does.EndWith("START_REPLICATION\0ZI"));
    }

    private async Task<string> ReadFirstAsync()
    {
        await _consumer.StartAsync();
        string first = await _consumer.ReadTransactionAsync();
        await StopAsync();
        return first;
    }

    private async Task<ulong[]> ReadEndsAsync()
    {
        await _consumer.StartAsync();
        await _consumer.ReadTransactionAsync();
        ulong first = _consumer.End;
        await _consumer.ReadTransactionAsync();
        await StopAsync();
        return [first, _consumer.End];
    }

    /// <summary>Lets twenty seconds pass, and returns a timestamp after them once a keepalive has told it.</summary>
    private async Task<Timestamp> PassQuietTimeAsync()
    {
        _time.Skip(20);
        Timestamp later = default;
        await SqlCalls.UntilAsync(
            async () => (later = await Client.TakeTimestampAsync(default)).Time > TimeProvider.System.GetUtcNow().AddSeconds(17),
            "the clock");
        while (true)
        {
            string message = await _consumer.Client.ReadAsync('d');
            Assert.That(message, Does.StartWith("dk"));
            if (BinaryPrimitives.ReadUInt64BigEndian(Encoding.Latin1.GetBytes(message[2..])) >= later.Value)
                return later;
        }
    }
}
