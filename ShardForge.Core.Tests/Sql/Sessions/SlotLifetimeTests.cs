using ShardForge.Metadata.History;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Session.Slots;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>How replication slots and their holds come, move and go (R170, R171).</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SlotLifetimeTests
{
    private readonly SkippingTime _time = new();
    private ShardForgeCluster _node = null!;

    private StoreClient Client => _node.Node.Sql.Client;

    private HistoryHolds Holds => new(Client);

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(
        new() { Durable = false, ShardCount = 1, TimeProvider = _time });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test]
    public async Task A_slot_is_advanced_up_to_the_present_and_only_in_its_database()
    {
        await _node.RunAsync("create database d");
        await _node.RunAsync(Create("s"));
        await using ShardForgeConnection other = await _node.Sql.ForDatabase("d").OpenConnectionAsync();
        Assert.That(await other.RunAsync(Advance("pg_current_wal_lsn()")).StateAsync(), Is.EqualTo("55000"));
        Assert.That(await _node.RunAsync(Advance("'0/0'")).StateAsync(), Is.EqualTo("22023"));

        Timestamp before = await Client.TakeTimestampAsync(default);
        await _node.RunAsync(Advance("'7FFFFFFF/0'"));
        Assert.That((await ReadAsync()).Single().Confirmed, Is.InRange(before, (await Client.TakeTimestampAsync(default)).Next));
        await other.RunAsync("select pg_drop_replication_slot('s')");
        Assert.That(await ReadAsync(), Is.Empty);
    }

    [Test]
    public async Task Names_and_the_number_of_slots_are_limited()
    {
        Assert.That(await _node.RunAsync(Create("")).StateAsync(), Is.EqualTo("42602"));
        await _node.RunAsync(Create(new string('x', 63)));
        Timestamp now = await Client.TakeTimestampAsync(default);
        for (int i = 2; i < SessionSlots.SlotsMax; i++)
            await ReplicationSlot.ChangeAsync(Client, $"s{i}", _ => new($"s{i}", i, default, now) { IsLost = true }, default);
        await _node.RunAsync(Create("last"));
        Assert.That(await _node.RunAsync(Create("another")).StateAsync(), Is.EqualTo("53400"));
        Assert.That(await _node.RunAsync(Create("last")).StateAsync(), Is.EqualTo("42710"));
    }

    [Test]
    public async Task Of_several_sessions_that_create_one_slot_the_losers_leave_no_hold()
    {
        string[] states = await Task.WhenAll(Enumerable.Range(0, 4).Select(_ => _node.RunAsync(Create("s")).StateAsync()));
        Assert.That(states, Is.EquivalentTo(["done", "42710", "42710", "42710"]));
        Assert.That(SlotHolds(), Is.EqualTo([(await ReadAsync()).Single().HoldName]));
    }

    [Test]
    public async Task The_name_of_a_slot_is_free_as_soon_as_its_database_or_its_session_is_gone([Values] bool isTemporary)
    {
        await _node.RunAsync(Create("s"));
        await ReplicationSlot.ChangeAsync(Client, "s",
            slot => isTemporary ? slot! with { IsTemporary = true } : slot! with { Database = new(999_999) }, default);
        await _node.RunAsync(Create("s"));
        ReplicationSlot created = (await ReadAsync()).Single();
        Assert.That((created.IsTemporary, created.Database.IsDefault), Is.EqualTo((false, true)));

        // The upkeep may be in the middle of dropping the slot of a missing database.
        Assert.That(SlotHolds(), isTemporary ? Is.EqualTo([created.HoldName]) : Does.Contain(created.HoldName));
    }

    [Test]
    public async Task A_session_ends_with_all_its_temporary_slots_but_not_with_a_successor_of_one()
    {
        await using (await _node.OpenAsync($"{Create("a", true)}; {Create("b", true)}; {Create("c", true)}; {Create("kept")}"))
        {
            Assert.That(await _node.RunAsync(Create("b")).StateAsync(), Is.EqualTo("42710"));
            await ReplicationSlot.ChangeAsync(Client, "a", static _ => null, default);
            await _node.RunAsync(Create("a"));
        }

        await SqlCalls.UntilAsync(async () => await NamesAsync() == "a kept" && SlotHolds().Length == 2, "the temporary slots to go");
    }

    [Test]
    public async Task The_upkeep_drops_only_the_slots_and_holds_that_nobody_owns()
    {
        await _node.RunAsync($"{Create("abandoned")}; {Create("homeless")}; {Create("kept")}; {Create("unstored")}");
        await using ShardForgeConnection owner = await _node.OpenAsync(Create("used", isTemporary: true));
        await ReplicationSlot.ChangeAsync(Client, "abandoned", static slot => slot! with { IsTemporary = true }, default);
        await ReplicationSlot.ChangeAsync(Client, "homeless", static slot => slot! with { Database = new(999_999) }, default);
        await ReplicationSlot.ChangeAsync(Client, "unstored", static _ => null, default);
        await Holds.TakeAsync("other", at: null, "a test", TimeSpan.FromHours(1), default);

        SlotUpkeep upkeep = new(_node.Node.Sql);
        await RunRoundAsync(upkeep);
        Assert.That(await NamesAsync(), Does.Contain("abandoned"));
        Assert.That(SlotHolds(), Has.Some.Contains("unstored"));
        await SqlCalls.UntilAsync(
            async () =>
            {
                await RunRoundAsync(upkeep);
                return SlotHolds().Length <= 2;
            },
            "the holds to go");
        await RunRoundAsync(upkeep);
        Assert.That(await NamesAsync(), Is.EqualTo("kept used"));
        Assert.That(Holds.All.Select(static hold => ReplicationSlot.NameIn(hold.Name) ?? hold.Name),
            Is.EquivalentTo(["kept", "used", "other"]));
    }

    [Test]
    public async Task A_slot_whose_hold_was_dropped_is_invalidated_and_leaves_a_notice()
    {
        await _node.RunAsync($"{Create("kept")}; {Create("s")}");
        await Holds.DropAsync((await ReadAsync())[1].HoldName, default);
        SlotUpkeep upkeep = new(_node.Node.Sql);
        await SqlCalls.UntilAsync(
            async () =>
            {
                await RunRoundAsync(upkeep);
                return Holds.All.Any(static hold => hold.Kind == HoldKind.Notice);
            },
            "the notice");
        Assert.That((await ReadAsync()).Select(static slot => slot.IsLost), Is.EqualTo([false, true]));
        Assert.That(await _node.RunAsync(Advance("pg_current_wal_lsn()")).StateAsync(), Is.EqualTo("55000"));
        await _node.RunAsync("select pg_drop_replication_slot('s')");
    }

    [Test]
    public async Task A_hold_follows_its_slot_and_keeps_the_commits_just_before_it()
    {
        await _node.RunAsync(Create("s"));
        _time.Skip(120);
        await _node.RunAsync(Advance("pg_current_wal_lsn()"));
        ReplicationSlot slot = (await ReadAsync()).Single();
        SlotUpkeep upkeep = new(_node.Node.Sql);
        await SqlCalls.UntilAsync(
            async () =>
            {
                await RunRoundAsync(upkeep);
                return Holds.All.Single().At > slot.First;
            },
            "the hold to move");
        Assert.That(Holds.All.Single().At, Is.EqualTo(ReplicationSlot.ReachBefore(slot.Start.Previous)));
        Assert.That(Holds.All.Single().Expires.Time - slot.Start.Time,
            Is.EqualTo(SlotUpkeep.LimitOf(Client)).Within(TimeSpan.FromMinutes(1)));
    }

    private static string Create(string name, bool isTemporary = false) =>
        $"select lsn from pg_create_logical_replication_slot('{name}', 'pgoutput', {isTemporary})";

    private static string Advance(string position) => $"select end_lsn from pg_replication_slot_advance('s', {position})";

    private ValueTask<List<ReplicationSlot>> ReadAsync() => ReplicationSlot.ReadAllAsync(Client, default);

    private async Task<string> NamesAsync() => string.Join(' ', (await ReadAsync()).Select(static slot => slot.Name));

    private string[] SlotHolds() => [.. Holds.All.Where(static hold => hold.Kind == HoldKind.History).Select(static hold => hold.Name)
        .Where(static name => ReplicationSlot.NameIn(name) is not null)];

    private Task RunRoundAsync(SlotUpkeep upkeep)
    {
        _time.Skip(5);
        return upkeep.RunAsync();
    }
}
