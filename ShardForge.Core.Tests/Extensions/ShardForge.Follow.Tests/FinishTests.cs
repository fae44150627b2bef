using Npgsql;
using ShardForge.Follow;

namespace ShardForge.Tests.Follow;

/// <summary>The life of the slot, and the ways to end.</summary>
[TestFixture("18", Servers.Node)]
[TestFixture("18", "18")]
[TestFixture(Servers.Node, Servers.Node)]
public sealed class FinishTests(string source, string target) : FollowTest(source, target)
{
    private const string Insert = "insert into t (n) values (0)";

    [SetUp]
    public async Task StartAsync()
    {
        await Source.RunAsync($"create table t (id serial primary key, n int); create sequence blocks increment 10; {Insert}");
        await CatchUpAsync();
    }

    [Test]
    public async Task A_finish_waits_for_an_open_writer_and_the_stream_back_has_all_later_changes()
    {
        await using NpgsqlConnection writer = new(Source.ConnectionString);
        await writer.OpenAsync();
        Task finishing = Follow().FinishAsync(
            new FinishOptions { Reverse = true, StopWriters = _ => Database.RunAsync(writer, $"begin; {Insert}") }, Token);
        await UntilLoggedAsync("still being written", finishing);
        await Database.RunAsync(writer, "commit");
        await finishing;
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);

        Assert.That(await Target.RunAsync($"{Insert} returning id"), Is.EqualTo("3"));
        Assert.That(await CatchUpAsync(Follow(isReverse: true)), Is.Empty);
        await Follow(isReverse: true).FinishAsync(new FinishOptions { Reverse = true }, Token);
        Assert.That(await Source.RunAsync($"{Insert} returning id"), Is.EqualTo("4"));
        Assert.That(await CatchUpAsync(), Is.Empty);
        Assert.That(await Target.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task A_finish_that_is_given_up_leaves_no_stream_back()
    {
        FinishOptions failing = new() { Reverse = true, StopWriters = static _ => throw new TimeoutException() };
        Assert.That(() => Follow().FinishAsync(failing, Token), Throws.InstanceOf<TimeoutException>());
        Assert.That(() => Follow(isReverse: true).CatchUpAsync(Token), Throws.InstanceOf<FollowException>());
        await Source.RunAsync(Insert);
        await CatchUpAsync();
        Assert.That(await Target.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task A_standby_is_promoted_without_its_source_and_repeats_no_number()
    {
        await Source.RunAsync("insert into t (n) select 0 from generate_series(1, 1500); select setval('blocks', 50000)");
        await CatchUpAsync();
        await Source.RunAsync("insert into t (n) values (-1); select nextval('blocks')");
        await new Follower(new FollowOptions { Target = Target.Address }).FinishAsync(new FinishOptions { Force = true }, Token);
        Assert.That(await Target.RunAsync("select nextval('t_id_seq') > 1502, nextval('blocks') > 50010"), Is.EqualTo("t|t"));

        // The source returns, and its follower is restarted.
        await Follow().RunAsync(Token);
        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(await Target.RunAsync("select count(*), min(n) from t"), Is.EqualTo("1501|0"));
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task The_slot_of_an_idle_source_advances()
    {
        Task following = Follow().RunAsync(Token);
        await (await Servers.CreateAsync(Source)).RunAsync("create table elsewhere as select 1");
        string now = await Source.RunAsync("select pg_current_wal_lsn()");
        await Database.UntilAsync(async () => "t" == await Source.RunAsync(
            $"select confirmed_flush_lsn > '{now}' from pg_replication_slots where database = current_database()"));
        FollowStatus status = await Follow().GetStatusAsync(Token);
        Assert.That((status.Phase, status.IsRunning, status.AppliedUntil.HasValue), Is.EqualTo((FollowPhase.Following, true, true)));
        await Follow().FinishAsync(cancellationToken: Token);
        await following;
    }

    [Test]
    public async Task A_lost_slot_is_reported_and_a_slot_without_a_target_can_be_dropped()
    {
        string slot = (await Follow().GetStatusAsync(Token)).Slot!;
        await Database.UntilAsync(async () =>
            await Source.RunAsync($"select active from pg_replication_slots where slot_name = '{slot}'") == "f");
        await Source.RunAsync($"select pg_drop_replication_slot('{slot}')");
        await Source.RunAsync(Insert);
        Assert.That(await ProblemsOfAsync(() => Follow().CatchUpAsync(Token)), Does.Contain("--recopy"));
        Assert.That(await CatchUpAsync(Follow(recopy: ["*"])), Is.EqualTo("public.t"));

        await Follow().AbandonAsync(force: true, Token);
        await Database.UntilAsync(async () =>
            (await Follow().CheckAsync(Token)).Notes.Any(note => note.Contains(slot, StringComparison.Ordinal)));
        await Follower.DropSlotAsync(Source.Address, slot, Token);
        Assert.That(await Source.ListLeftoversAsync(), Is.Empty);
    }

    [Test]
    public async Task A_copy_that_was_interrupted_keeps_its_finished_tables_and_applies_no_change_twice()
    {
        await Follow().AbandonAsync(cancellationToken: Token);
        await OnBothAsync("create table a (n int); create table b (n int)");
        await OnBothAsync("alter table a replica identity full; alter table b replica identity full");
        await Target.RunAsync("alter table b add constraint in_the_way check (n < 0)");
        await Source.RunAsync("insert into a select generate_series(1, 100); insert into b values (1); analyze a");
        Follower serial = new(new FollowOptions { Source = Source.Address, Target = Target.Address, Jobs = 1 });
        Assert.That(() => serial.CatchUpAsync(Token), Throws.InstanceOf<FollowException>().With.Message.Contain("in_the_way"));
        Assert.That(() => Follow().FinishAsync(null, Token), Throws.InstanceOf<FollowException>().With.Message.Contain("are copied"));
        await Source.RunAsync("insert into a values (2); insert into b values (2)");
        await Target.RunAsync("alter table b drop constraint in_the_way");
        Assert.That(await CatchUpAsync(), Does.Contain("public.b").And.Not.Contain("public.a"));
    }
}
