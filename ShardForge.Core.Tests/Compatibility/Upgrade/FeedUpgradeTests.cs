using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Whatever follows a table with a release goes on from its position: no change is lost, and none arrives twice.</summary>
[Category("Upgrade")]
public sealed class FeedUpgradeTests
{
    private const string Node = "n1";

    [TestCase("0.5.0", true, Category = "Compatibility")]
    [TestCase("0.6.0", true, Category = "Compatibility")]
    [TestCase("0.7.0", false)]
    [TestCase("0.7.0", true, Category = "Compatibility")]
    public async Task A_slot_a_consumer_and_a_stream_resume_after_the_upgrade_the_rollback_and_the_finish(string version, bool isKilled)
    {
        (MixedCluster stored, string position) = await StoredCluster.OpenAsync(
            isKilled ? "feeds.killed" : "feeds.closed", new(version), [Node], async old =>
            {
                await old[Node].RunAsync($"create table payment (id int primary key, amount int); {PaymentFeeds.Tables}");
                await old[Node].RunAsync("insert into payment values (0, 5)");
                await old[Node].RunAsync(PaymentFeeds.Slot);
                await old[Node].AskAsync<bool>("consume");
                await PaymentFeeds.CheckTotalAsync(old[Node]);
                return await InsertAndStopAsync(old, id: 1, isKilled);
            });
        await using MixedCluster cluster = stored;
        PaymentFeeds feeds = new();
        int id = 1;
        foreach ((Build build, bool finishes) in ((Build, bool)[])
            [(Build.Present, false), (Build.Rollback, false), (Build.Present, true), (Build.Present, false)])
        {
            // The slot and the stream get one change of the earlier build, and all three get two that are made before they resume.
            await cluster.RestartAsync(Node, build);
            await cluster[Node].RunAsync($"update payment set amount = {id}000 where id = {id}");
            if (finishes)
                Assert.That(await cluster[Node].AskAsync<bool>("finish"), Is.True);
            await cluster[Node].RunAsync($"delete from payment where id = {id - 1}");

            Assert.That(await feeds.ReadSlotAsync(cluster[Node]),
                Is.EqualTo((string[])[$"insert {id}|100", $"update {id}|{id}000", $"delete {id - 1}"]));
            Assert.That(await cluster[Node].AskAsync<string[]>($"changes {position} 3"), Is.EqualTo((string[])
                [$"Insert {id}: >100", $"Update {id}: 100>{id}000", $"Delete {id - 1}: {(id == 1 ? 5 : (id - 1) * 1000)}>"]));
            await cluster[Node].AskAsync<bool>("consume");
            await PaymentFeeds.CheckTotalAsync(cluster[Node]);
            position = await InsertAndStopAsync(cluster, ++id, isKilled);
        }
    }

    [TestCase("0.5.0")]
    [TestCase("0.6.0")]
    [TestCase("0.7.0", Category = "Compatibility")]
    public async Task A_move_that_is_following_goes_on_can_go_back_and_is_finished(string version)
    {
        await using Move move = await Move.OpenAsync("move.following", version, static async old =>
        {
            Assert.That(await old.StepAsync("once"), Is.EqualTo("Following 2"));
            await old.WriteAsync();
        });
        foreach (Build build in (Build[])[Build.Rollback, Build.Present])
        {
            Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
            await move.CheckAsync();
            await move.WriteAsync();
            await move.RestartAsync(build);
        }

        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        await move.FinishAsync();
    }

    [Test]
    public async Task A_move_that_is_copying_goes_on([Values("0.5.0", "0.6.0", "0.7.0")] string version)
    {
        await using Move move = await Move.OpenAsync("move.copying", version, static async old =>
        {
            // The copy of this table waits for the key.
            await using NpgsqlConnection holder = await SqlCalls.ConnectAsync(await old.Target.FindPostgresPortAsync());
            await holder.RunAsync("begin; insert into item values (50)");
            await old.StepAsync("start");
            await MixedCluster.UntilAsync(async () => await old.StepAsync("status") == "Copying 1", "one table is copied");
            await old.WriteAsync();
            await old.KillAsync();
        });
        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        await move.CheckAsync();
        await move.FinishAsync();
    }

    [Test]
    public async Task The_way_back_that_a_finished_move_has_kept_is_followed([Values("0.5.0", "0.6.0", "0.7.0")] string version)
    {
        await using Move move = await Move.OpenAsync("move.reversed", version, static async old =>
        {
            await old.StepAsync("once");
            Assert.That(await old.StepAsync("reverse"), Does.StartWith("Finished"));
            old.Swap();
            await old.WriteAsync();
        });
        move.Swap();
        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        await move.CheckAsync();
        await move.FinishAsync();
    }

    /// <returns>The feed's position before the insert.</returns>
    private static async Task<string> InsertAndStopAsync(MixedCluster cluster, int id, bool isKilled)
    {
        string position = await cluster[Node].AskAsync<string>("position");
        await cluster[Node].RunAsync($"insert into payment values ({id}, 100)");
        await cluster.StopAsync(Node, isKilled);
        return position;
    }

    /// <summary>Two single nodes with the same tables. The follower runs in the target's process, and so has its build.</summary>
    private sealed class Move(MixedCluster source, MixedCluster target) : IAsyncDisposable
    {
        /// <summary>The table without a key shows a change that is applied twice.</summary>
        private const string Tables = "create table item (id serial primary key, n int); create table visit (n int); "
            + "alter table visit replica identity full";

        private const string Rows = "select * from item order by id; select * from visit order by n";

        private (MixedCluster Source, MixedCluster Target) _sides = (source, target);

        public DriverProcess Source => _sides.Source[Node];

        public DriverProcess Target => _sides.Target[Node];

        /// <summary>Opens with today's build the two sides of a move that a release has begun.</summary>
        public static async Task<Move> OpenAsync(string name, string version, Func<Move, Task> beginAsync)
        {
            MixedCluster? target = null;
            (MixedCluster source, _) = await StoredCluster.OpenAsync($"{name}.source", new(version), [Node], async first =>
            {
                target = await OpenTargetAsync(async second =>
                {
                    await Task.WhenAll(first[Node].RunAsync(Tables), second[Node].RunAsync(Tables));
                    await first[Node].RunAsync("insert into item (n) select generate_series(1, 100); insert into visit select n from item");
                    await beginAsync(new Move(first, second));
                    return "";
                });
                return "";
            });
            target ??= await OpenTargetAsync(static _ => throw new InvalidOperationException("Only the source of the move is stored."));
            await Task.WhenAll(source.RestartAsync(Node, Build.Present), target.RestartAsync(Node, Build.Present));
            return new Move(source, target);

            async Task<MixedCluster> OpenTargetAsync(Func<MixedCluster, Task<string>> writeAsync) =>
                (await StoredCluster.OpenAsync($"{name}.target", new(version), [Node], writeAsync)).Cluster;
        }

        public Task KillAsync() => Task.WhenAll(_sides.Source.StopAllAsync(isKilled: true), _sides.Target.StopAllAsync(isKilled: true));

        public Task WriteAsync() => Source.RunAsync("""
            insert into item (n) values (0); update item set n = n + 1 where id % 10 = 0;
            delete from item where id = (select min(id) from item); insert into visit select count(*) from visit
            """);

        public void Swap() => _sides = (_sides.Target, _sides.Source);

        public Task RestartAsync(Build build) =>
            Task.WhenAll(_sides.Source.RestartAllAsync(build, isKilled: true), _sides.Target.RestartAllAsync(build, isKilled: true));

        public async Task<string> StepAsync(string step) => await Target.AskAsync<string>(
            $"follow {step} {SqlCalls.AddressOf(await Source.FindPostgresPortAsync())} "
            + SqlCalls.AddressOf(await Target.FindPostgresPortAsync()));

        public async Task CheckAsync() => Assert.That(await Target.RunAsync(Rows), Is.EqualTo(await Source.RunAsync(Rows)).And.Not.Empty);

        public async Task FinishAsync()
        {
            await WriteAsync();
            Assert.That(await StepAsync("compare"), Is.Empty);
            Assert.That(await StepAsync("finish"), Does.StartWith("Finished"));
            await CheckAsync();
            Assert.That(await Source.RunAsync("select count(*) from pg_replication_slots"), Is.EqualTo("0"));
            Assert.That(await Target.RunAsync("select nextval('item_id_seq') > max(id) from item"), Is.EqualTo("t"));
        }

        public async ValueTask DisposeAsync()
        {
            await _sides.Source.DisposeAsync();
            await _sides.Target.DisposeAsync();
        }
    }
}
