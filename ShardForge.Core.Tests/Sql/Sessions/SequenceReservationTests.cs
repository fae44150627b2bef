using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Tests the numbers that a node reserves (R76, R113), and those that a session draws before its calls (R83).</summary>
public sealed class SequenceReservationTests
{
    private static readonly SequenceRule s_rule = new(1, StateId: -1_000, Start: 1, Increment: 1, Min: 1, long.MaxValue, IsCycle: false);
    private static readonly SequenceState s_reserved = new(Last: 32, IsCalled: true) { Node = "a", Reservation = Guid.AllBitsSet };

    [Test]
    public void R113_a_block_is_extended_once_at_half_its_size_and_serves_under_both_values_of_its_row_meanwhile()
    {
        SequenceBlock block = new(s_rule.StateId);
        block.Fill(s_rule, s_reserved, new NumberRun(1, 1, 32), count: 15);
        Assert.That(block.BeginExtension(callCount: 1, "a"), Is.Null);
        Assert.That(Take(block, s_reserved.Write()), Is.EqualTo(16));
        Assert.That(block.BeginExtension(callCount: 17, "a"), Is.Null);

        BlockExtension extension = block.BeginExtension(callCount: 1, "a")!;
        Assert.That(SequenceState.Read(s_rule.StateId, 1, extension.After), Is.EqualTo(s_reserved with { Last = 48 }));
        Assert.That(block.Reserving.CurrentCount, Is.Zero);
        block.Reserving.Release();
        Assert.That(block.BeginExtension(callCount: 1, "a"), Is.Null);
        Assert.That((Take(block, extension.Before), Take(block, extension.After)), Is.EqualTo((17L, 18L)));
        Assert.That(Take(block, extension.After, count: 15), Is.Zero);

        block.Extend(extension);
        Assert.That((Take(block, extension.Before), Take(block, extension.After, count: 31)), Is.EqualTo((0L, 0L)));
        Assert.That((Take(block, extension.After, count: 30), block.HasNumbers), Is.EqualTo((48L, false)));
    }

    [Test]
    public void R76_a_block_serves_only_its_own_rule_and_reservation_and_works_again_after_a_surrender()
    {
        SequenceBlock block = new(s_rule.StateId);
        SequenceState next = s_reserved with { Last = 48, Reservation = Guid.Empty };
        block.Fill(s_rule, s_reserved, new NumberRun(1, 1, 32), count: 15);
        Assert.That(block.TryTake(s_rule with { Max = 20 }, s_reserved.Write(), 1, out _), Is.False);
        Assert.That(Take(block, (s_reserved with { Reservation = Guid.Empty }).Write()), Is.Zero);
        Assert.That(block.FindLastGiven(next.Reservation, surrenders: true), Is.Null);
        Assert.That(block.FindLastGiven(s_reserved.Reservation, surrenders: false), Is.EqualTo(15));
        Assert.That(Take(block, s_reserved.Write()), Is.EqualTo(16));

        block.BeginExtension(callCount: 1, "a");
        block.Reserving.Release();
        block.Discard();
        Assert.That(Take(block, s_reserved.Write()), Is.Zero);
        block.Fill(s_rule, next, new NumberRun(17, 1, 32), count: 16);
        block.Extend(block.BeginExtension(callCount: 1, "a")!);
        block.Reserving.Release();
        Assert.That(Take(block, (next with { Last = 64 }).Write(), count: 32), Is.EqualTo(64));

        block.FindLastGiven(next.Reservation, surrenders: true);
        Assert.That(block.BeginExtension(callCount: 1, "a"), Is.Null);
    }

    [TestCase(1, 1_000_000, 32)]
    [TestCase(8_000, 1_000_000, 1_000)]
    [TestCase(1_000_000, 1_000_000, 16_384)]
    [TestCase(8_000, 9, 4)]
    public void R76_a_block_grows_with_its_use_but_never_takes_more_than_half_of_the_rest(long given, long rest, long size)
    {
        SequenceBlock block = new(s_rule.StateId);
        block.Fill(s_rule, s_reserved, new NumberRun(1, 1, given), given);
        Assert.That(block.SizeWithin(new NumberRun(given + 1, 1, rest)), Is.EqualTo(size));
    }

    [Category("Slow")]
    [Test]
    public async Task R76_a_stopping_node_gives_back_all_its_blocks_except_one_whose_row_has_changed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        SequenceServer server = node.Node.Sql.Sequences.Server;
        SequenceServer other = new(node.Node.Client, node.Node.Sql.Peers, node.Node.Sql.Catalogs.Version);
        SequenceRule[] rules = [.. Enumerable.Range(0, 260).Select(static i => s_rule with { StateId = s_rule.StateId - i })];
        await Task.WhenAll(rules.Select(rule => server.TakeAsync(rule, SequenceScope.Altered, 3, default).AsTask()));
        await other.SetAsync(s_rule.StateId, new SequenceState(100, IsCalled: false), default);

        await server.GiveBackAsync(default);

        Assert.That(await other.ReadAsync(rules[0], default), Is.EqualTo(new SequenceState(100, IsCalled: false)));
        foreach (SequenceRule rule in rules[1..])
            Assert.That(await other.ReadAsync(rule, default), Is.EqualTo(new SequenceState(3, IsCalled: true)));
        Assert.That(server.TryTakeNow(rules[1], SequenceScope.Private, 1, out _), Is.False);
    }

    [Test]
    public async Task R122_reading_a_sequence_leaves_its_block_but_a_surrender_ends_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        SequenceServer server = node.Node.Sql.Sequences.Server;
        Assert.That(await SurrenderAsync(), Is.EqualTo(new SequenceState(1, IsCalled: false)));
        await server.TakeAsync(s_rule, SequenceScope.Private, 3, default);

        Assert.That(await server.ReadAsync(s_rule, default), Is.EqualTo(new SequenceState(3, IsCalled: true)));
        Assert.That(server.TryTakeNow(s_rule, SequenceScope.Private, 1, out _), Is.True);
        Assert.That(await SurrenderAsync(), Is.EqualTo(new SequenceState(4, IsCalled: true)));
        Assert.That(server.TryTakeNow(s_rule, SequenceScope.Private, 1, out _), Is.False);

        async Task<SequenceState> SurrenderAsync() =>
            await server.SurrenderAsync(s_rule, await node.Node.Client.TakeTimestampAsync(default), default);
    }

    [Test]
    public async Task R83_numbers_that_were_drawn_ahead_go_to_the_next_calls_of_their_own_sequence_and_to_one_retry()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync("create sequence a; create sequence b start 100");
        Sequence[] both = [.. (await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default)).Sequences];
        (Sequence a, Sequence b, SessionSequences numbers) = (both[0], both[1], session.Session.Sequences);
        await numbers.DrawAheadAsync([a], default);
        await numbers.DrawAheadAsync([a, b, a, b], default);
        Assert.That(await node.RunAsync("select nextval('a'), nextval('b')"), Is.EqualTo("3|102"));
        Assert.That(new[] { numbers.PeekAhead(b, skipped: 1), numbers.PeekAhead(b, skipped: 2) }, Is.EqualTo(new long?[] { 101, null }));
        Assert.That(await DrawAsync(b, a, a), Is.EqualTo("100 1 2"));

        numbers.DropAhead();
        Assert.That(await DrawAsync(b), Is.EqualTo("103"));
        numbers.EndAttempt(drawsAgain: true);
        Assert.That(await DrawAsync(a, b), Is.EqualTo("1 100"));
        numbers.EndAttempt(drawsAgain: false);
        Assert.That(await DrawAsync(a), Is.EqualTo("4"));
        numbers.EndAttempt(drawsAgain: true);
        Assert.That(await DrawAsync(a, a, b), Is.EqualTo("4 5 104"));
        Assert.That(session.Session.TableLocks.Mark, Is.Zero);

        async Task<string> DrawAsync(params Sequence[] calls)
        {
            List<long> drawn = [];
            foreach (Sequence sequence in calls)
                drawn.Add(await numbers.NextAsync(sequence, default));
            return string.Join(' ', drawn);
        }
    }

    [TestCase("primary key, a int check (a > 0) unique", true)]
    [TestCase(", a int primary key", false)]
    [TestCase(", a int, primary key (id, a)", null)]
    [TestCase("unique, a int primary key", null)]
    [TestCase("primary key check (id > 0)", null)]
    [TestCase("primary key references parent", null)]
    [TestCase("primary key, a int generated always as (id + 1) stored", null)]
    public async Task R125_a_lock_request_draws_a_number_only_if_no_other_check_depends_on_it(string rest, bool? isLocked)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync($"create table parent (id int primary key); create table t (id serial {rest})");
        CatalogImage catalog = await node.Node.Sql.Catalogs.ReadLatestAsync(node.Node.Client, default);
        Table table = catalog.Tables.Single(static each => each.Name == "t");

        Assert.That(NumberedKey.Of(table, table.FindColumn("id"), catalog.Sequences.Single())?.IsLocked, Is.EqualTo(isLocked));
    }

    /// <returns>The last number taken, or zero if the block has refused.</returns>
    private static long Take(SequenceBlock block, byte[] stored, long count = 1) =>
        block.TryTake(s_rule, stored, count, out NumberRun numbers) ? numbers.Last : 0;
}
