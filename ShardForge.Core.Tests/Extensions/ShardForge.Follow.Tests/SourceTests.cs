using Npgsql;
using ShardForge.Follow;

namespace ShardForge.Tests.Follow;

/// <summary>What a move does to its source, and what the source can do to a move.</summary>
[TestFixture("18", Servers.Node)]
[TestFixture(Servers.Node, "18")]
public sealed class SourceTests(string source, string target) : FollowTest(source, target)
{
    private const string Insert = "insert into t default values", Migration = "set shardforge_follow.migration = on";

    [SetUp]
    public Task CreateTableAsync() => Source.RunAsync("create table t (id serial primary key, mail text default 'A')");

    [Test]
    public async Task A_publication_for_all_tables_gets_no_table_of_the_follower()
    {
        await Source.RunAsync("create publication everything for all tables");
        await CatchUpAsync();
        Assert.That(await ProblemsOfAsync(() => Follow().FinishAsync(new() { Reverse = true }, Token)),
            Does.Contain("everything is for all tables"));
        await Source.RunAsync(Insert);
        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(await Source.RunAsync("select tablename from pg_publication_tables"), Is.EqualTo("t"));
        await Source.AssertSameRowsAsync(Target);
    }

    [Test]
    public async Task A_forgotten_writer_is_refused_until_the_move_goes_back_or_the_remedy_is_run()
    {
        await Source.RunAsync("create table p (id int primary key) partition by range (id); create table rest partition of p default");
        await CatchUpAsync();
        await using NpgsqlConnection worker = new(Source.ConnectionString);
        await worker.OpenAsync();
        await Database.RunAsync(worker, Insert);
        await Follow().FinishAsync(new() { Reverse = true }, Token);
        foreach (string write in (string[])[Insert, "delete from t", "truncate t", "insert into p values (1)", "update rest set id = 2"])
            Assert.That((await Assert.ThrowsAsync<PostgresException>(() => Database.RunAsync(worker, write)))!.SqlState,
                Is.EqualTo("25006"));
        await Source.RunAsync($"{Migration}; update t set mail = mail");

        await Target.RunAsync(Insert);
        await Follow(isReverse: true).FinishAsync(cancellationToken: Token);
        Assert.That(await Database.RunAsync(worker, $"{Insert} returning id"), Is.EqualTo("3"));
        string remedy = (await Assert.ThrowsAsync<PostgresException>(() => Target.RunAsync(Insert)))!.Hint!.Split("run there: ")[1];
        Assert.That(Log, Has.Some.Contains(remedy));
        await Target.RunAsync(remedy);
        await Target.RunAsync(Insert);
    }

    [Test]
    public async Task A_finish_that_fails_after_it_has_closed_the_source_opens_it_again()
    {
        await CatchUpAsync();
        using CancellationTokenSource giveUp = CancellationTokenSource.CreateLinkedTokenSource(Token);
        await using NpgsqlConnection blocker = new(Target.ConnectionString);
        await blocker.OpenAsync();
        await using NpgsqlConnection writer = new(Source.ConnectionString);
        await writer.OpenAsync();

        // The last write commits just before the fence, and the target cannot apply it.
        Follower follower = new(new FollowOptions
        {
            Source = Source.Address,
            Target = Target.Address,
            Log = line =>
            {
                if (line.Contains("refuses writes", StringComparison.Ordinal))
                    Database.RunAsync(writer, Insert).GetAwaiter().GetResult();
            },
        });
        await Database.RunAsync(blocker, "begin; lock table t in share mode");
        Task finishing = follower.FinishAsync(cancellationToken: giveUp.Token);
        await Database.UntilAsync(async () => await Source.RunAsync("select count(*) from pg_trigger") == "1");
        await giveUp.CancelAsync();
        Assert.That(() => finishing, Throws.InstanceOf<OperationCanceledException>());
        await Database.RunAsync(blocker, "commit");
        await Source.RunAsync(Insert);
        await CatchUpAsync();
    }

    [Test]
    public async Task A_table_that_is_rewritten_before_its_copy_arrives_whole()
    {
        await OnBothAsync("create table orders (id int primary key)");
        await Target.RunAsync("create table t (id serial primary key, mail text default 'A')");
        await Source.RunAsync($"insert into orders select generate_series(1, 1000); {Insert}; analyze");
        await using NpgsqlConnection reader = new(Target.ConnectionString);
        await reader.OpenAsync();
        await Database.RunAsync(reader, "begin; lock table orders in access share mode");
        Task copying = new Follower(new() { Source = Source.Address, Target = Target.Address, Jobs = 1, Log = Log.Enqueue })
            .CatchUpAsync(Token);
        await Database.UntilAsync(async () => await Target.RunAsync("select count(*) from pg_locks where not granted") != "0");
        await Source.RunAsync("alter table t alter mail type text using lower(mail)");
        await Database.RunAsync(reader, "commit");
        await copying;
        Assert.That(await Target.RunAsync("select mail from t"), Is.EqualTo("a"));
    }

    [Test]
    public async Task A_conversion_that_keeps_the_type_causes_a_new_copy_and_other_rewrites_do_not()
    {
        (Source, Target) = (await Servers.CreateAsync("18"), await Servers.CreateAsync(Servers.Node));
        await CreateTableAsync();
        await Source.RunAsync(Insert);
        await CatchUpAsync();
        await Source.RunAsync("vacuum full t");
        Assert.That(await CatchUpAsync(), Is.Empty);
        await Source.RunAsync("alter table t alter mail type text using lower(mail)");
        Assert.That(await CatchUpAsync(), Is.EqualTo("public.t"));
    }

    [Test]
    public async Task The_timeouts_of_the_source_do_not_end_the_copy()
    {
        await OnBothAsync("create table a (id int primary key)");
        await Target.RunAsync("create table t (id serial primary key, mail text default 'A')");
        await Source.RunAsync($"insert into a select generate_series(1, 100); {Insert}; analyze");
        await using NpgsqlConnection reader = new(Target.ConnectionString), clock = new(Source.ConnectionString);
        await reader.OpenAsync();
        await Database.RunAsync(reader, "begin; lock table a in access share mode");
        await Source.RunAsync(string.Concat(((string[])["transaction", "idle_in_transaction_session"])
            .Select(name => $"alter role {Source.User} in database {Source.Name} set {name}_timeout = '2s';")));
        Task copying = new Follower(new() { Source = Source.Address, Target = Target.Address, Jobs = 1, Log = Log.Enqueue })
            .CatchUpAsync(Token);
        await Database.UntilAsync(async () => await Target.RunAsync("select count(*) from pg_locks where not granted") != "0");

        // A transaction that began after the copy's runs into the timeout.
        await clock.OpenAsync();
        await Database.RunAsync(clock, "begin; select 1");
        await Database.UntilAsync(async () => await Source.RunAsync($"select 1 from pg_stat_activity where pid = {clock.ProcessID}") is "");
        await Database.RunAsync(reader, "commit");
        await copying;
        Assert.That(Log, Has.One.StartsWith("Copying"));
    }

    [Test]
    public async Task A_forced_finish_draws_no_key_that_a_row_has()
    {
        await Source.RunAsync("create sequence ids; create table orders (id bigint primary key)");
        using CancellationTokenSource lost = CancellationTokenSource.CreateLinkedTokenSource(Token);
        Task following = Follow().RunAsync(lost.Token);
        await UntilLoggedAsync("caught up", following);
        await Source.RunAsync("insert into orders select nextval('ids') from generate_series(1, 3000)");
        await Database.UntilAsync(async () => await Target.RunAsync("select count(*) from orders") == "3000");
        await lost.CancelAsync();
        await following.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await Follow().FinishAsync(new() { Force = true }, Token);
        Assert.That(await Target.RunAsync("select nextval('ids') > 3000"), Is.EqualTo("t"));

        await Follow().FinishAsync(cancellationToken: Token);
        Assert.That(() => Source.RunAsync(Insert), Throws.InstanceOf<PostgresException>());
    }
}
