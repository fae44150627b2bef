using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Whatever follows a table with 0.5.0 goes on from its position: no change is lost, and none arrives twice.</summary>
[Category("Upgrade")]
public sealed class FeedUpgradeTests
{
    private const string Node = "n1";

    [TestCase(false)]
    [TestCase(true, Category = "Compatibility")]
    public async Task A_slot_a_consumer_and_a_stream_resume_after_the_upgrade_the_rollback_and_the_finish(bool isKilled)
    {
        await using MixedCluster cluster = await MixedCluster.StartAsync((Node, Build.Release05));
        await cluster[Node].RunAsync($"create table payment (id int primary key, amount int); {PaymentFeeds.Tables}");
        await cluster[Node].RunAsync("insert into payment values (0, 5)");
        PaymentFeeds feeds = await PaymentFeeds.CreateAsync(cluster[Node]);
        await cluster[Node].AskAsync<bool>("consume");
        await PaymentFeeds.CheckTotalAsync(cluster[Node]);
        int id = 0;
        foreach ((Build build, bool finishes) in ((Build, bool)[])
            [(Build.Release05Program, false), (Build.Release05, false), (Build.Present, true), (Build.Present, false)])
        {
            // The slot and the stream get one change of the earlier build, and all three get two that are made before they resume.
            string position = await cluster[Node].AskAsync<string>("position");
            await cluster[Node].RunAsync($"insert into payment values ({++id}, 100)");
            await cluster.RestartAllAsync(build, isKilled);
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
        }
    }

    [Test]
    [Category("Compatibility")]
    public async Task A_move_that_is_following_goes_on_can_go_back_and_is_finished()
    {
        await using Move move = await Move.StartAsync();
        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        foreach (Build build in (Build[])[Build.Release05Program, Build.Release05, Build.Present])
        {
            await move.WriteAsync();
            await move.RestartAsync(build);
            Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
            await move.CheckAsync();
        }

        await move.FinishAsync();
    }

    [Test]
    public async Task A_move_that_is_copying_goes_on()
    {
        await using Move move = await Move.StartAsync();
        await using (NpgsqlConnection holder = await SqlCalls.ConnectAsync(await move.Target.FindPostgresPortAsync()))
        {
            // The copy of this table waits for the key.
            await holder.RunAsync("begin; insert into item values (50)");
            await move.StepAsync("start");
            await MixedCluster.UntilAsync(async () => await move.StepAsync("status") == "Copying 1", "one table is copied");
            await move.WriteAsync();
            await move.RestartAsync(Build.Present);
        }

        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        await move.CheckAsync();
        await move.FinishAsync();
    }

    [Test]
    public async Task The_way_back_that_a_finished_move_has_kept_is_followed()
    {
        await using Move move = await Move.StartAsync();
        await move.StepAsync("once");
        Assert.That(await move.StepAsync("reverse"), Does.StartWith("Finished"));
        move.Swap();
        await move.WriteAsync();
        await move.RestartAsync(Build.Present);
        Assert.That(await move.StepAsync("once"), Is.EqualTo("Following 2"));
        await move.CheckAsync();
        await move.FinishAsync();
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

        public static async Task<Move> StartAsync()
        {
            MixedCluster[] sides =
                await Task.WhenAll(MixedCluster.StartAsync((Node, Build.Release05)), MixedCluster.StartAsync((Node, Build.Release05)));
            await Task.WhenAll(sides.Select(static side => side[Node].RunAsync(Tables)));
            await sides[0][Node].RunAsync("insert into item (n) select generate_series(1, 100); insert into visit select n from item");
            return new Move(sides[0], sides[1]);
        }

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
