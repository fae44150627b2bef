using System.Data.Common;
using System.Text.Json;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Cli;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Cli;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Cluster.HealthWaits;

namespace ShardForge.Tests.Admin;

/// <summary>Tests the list of background tasks in the administration API, the command and SQL.</summary>
public sealed class TaskListTests
{
    [Category("Slow")]
    [Test]
    public async Task A_backup_is_listed_and_cancelled_from_another_node()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm);
        await cluster[0].PutAsync("k", "v");
        TaskCompletionSource writing = new(TaskCreationOptions.RunContinuationsAsynchronously), cancelled = new();
        MemoryStore store = new()
        {
            Writing = async (_, bytes) =>
            {
                writing.TrySetResult();
                await cancelled.Task;
                return bytes;
            },
        };
        Task backup = cluster[0].BackupAsync(store, new BackupOptions { Chain = "nightly" });
        await writing.Task.WaitAsync(Patience);

        BackgroundTaskStatus task = await UntilTaskAsync(cluster[1], "backup", BackgroundTaskState.Running);
        Assert.That((task.Node, task.Detail, task.CanCancel), Is.EqualTo(("node-1", "chain nightly", true)));
        long id = task.Id!.Value;
        await EventuallyAsync(async () =>
        {
            try
            {
                return (await cluster[1].Admin.CancelTaskAsync("node-1", id)).IsDone;
            }
            catch (Exception error) when (error is InvalidOperationException or OutcomeUnknownException)
            {
                // A busy node may answer too late, before or after it has cancelled the backup.
                return backup.IsCompleted;
            }
        }, "the backup is asked to stop");
        cancelled.SetResult();
        Assert.That((await Assert.ThrowsAsync<ShardForgeException>(() => backup))!.Message,
            Does.Contain("An administrator cancelled the backup"));
        await UntilTaskAsync(cluster[1], "backup", BackgroundTaskState.Cancelled);
        Assert.That((await cluster[1].Admin.CancelTaskAsync("node-1", id, dryRun: true)).IsPossible, Is.False);

        await cluster[0].BackupAsync(new MemoryStore(), new BackupOptions { Chain = "weekly" });
        task = await UntilTaskAsync(cluster[2], "backup", BackgroundTaskState.Ended);
        Assert.That((task.Done, task.Unit, task.EndedAt >= task.StartedAt), Is.EqualTo((task.Total, "keys", true)));
    }

    [Test]
    public async Task Splits_and_moves_are_listed_and_a_dead_node_is_unknown()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { ShardCount = 1, ReplicationFactor = 1 });
        await cluster[0].Admin.SplitShardAsync(1);
        Assert.That((await UntilTaskAsync(cluster[1], "shard split", BackgroundTaskState.Ended)).Shard, Is.EqualTo(1));

        // Both halves are on the first node, so the planner moves one of them.
        await UntilTaskAsync(cluster[1], "replica move", BackgroundTaskState.Ended);
        await cluster.KillAsync(2);
        Assert.That((await UntilTaskAsync(cluster[1], "all tasks", BackgroundTaskState.Unknown, "node-3"))
            .LastError, Does.Contain("node-3"));
    }

    [Test]
    public async Task A_task_that_keeps_failing_is_a_health_problem_until_it_succeeds()
    {
        SkippingTime time = new();
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            Calm with { Nodes = 1, ShardCount = 1, TimeProvider = time });
        ShardForgeCluster node = cluster[0];
        await node.PutAsync("k", "v");
        cluster.FilesOf(0).BeforeOperation = static operation =>
        {
            if (operation.Path.EndsWith(".sst", StringComparison.Ordinal) && operation.Kind == FileOperationKind.Write)
                throw new TimeoutException("The device does not answer.");
        };
        await Assert.CatchAsync<ShardForgeException>(() => node.Admin.CompactAsync());
        Assert.That(node.FindProblem(HealthProblemKinds.TaskFailing), Is.Null, "one failure is no problem");

        await EventuallyAsync(async () =>
        {
            time.Skip(10);
            await ((Task)node.Admin.CompactAsync()).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            return IsFailing();
        }, "the task is reported");
        BackgroundTaskStatus task = await UntilTaskAsync(node, "compaction", BackgroundTaskState.Failing);
        Assert.That((task.LastError, task.Failures >= 3), Is.EqualTo(("The device does not answer.", true)));

        cluster.FilesOf(0).BeforeOperation = null;
        await TestData.UntilServedAsync(() => node.Admin.CompactAsync());
        await TestData.UntilAsync(() => !IsFailing(), Patience, "the problem is gone");

        bool IsFailing() => node.GetStatus().Problems.Any(static text => text.Contains("\"compaction\" on node", StringComparison.Ordinal));
    }

    [Category("Slow")]
    [Test]
    public async Task The_command_and_the_view_list_the_same_tasks_and_the_view_hides_details_from_other_roles()
    {
        using TempFolder data = new();
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(
            new ShardForgeConfig { NodeId = "n1", DataDirectory = data, ShardCount = 2, OperationTimeout = Patience });
        await using ShardForgeConnection sql = await db.Sql.OpenConnectionAsync();
        await RunAsync(sql, "create table t (id int primary key, v text); create role guest");
        await RunAsync(sql, "insert into t values (1, 'secret'), (2, 'b'), (3, 'c')");
        await RunAsync(sql, "create index on t (v)");
        await Assert.CatchAsync<DbException>(() => RunAsync(sql, "alter table t alter v type int using v::int"));
        await db.Admin.VerifyAsync();

        const string Query =
            "select string_agg(concat_ws('|', node, name, state, detail, done, total, unit, last_error), '; ' order by id) "
            + "from shardforge_tasks where name in ('index build', 'table rewrite', 'scrub') and ended_at >= started_at";
        Assert.That(await RunAsync(sql, Query),
            Does.Contain("n1|index build|ended|CREATE INDEX on public.t|3|3|rows; n1|table rewrite|failed|")
            .And.Contain("SQLSTATE 22P02").And.Not.Contain("secret").And.EndWith("n1|scrub|ended|2|2|replicas"));
        await RunAsync(sql, "set role guest");
        Assert.That(await RunAsync(sql, Query), Does.Contain("n1|index build|ended|rows").And.Not.Contain("SQLSTATE"));

        Assert.That(await ToolRun.ReadAsync("tasks", "--data", data), Does.Contain("\tscrub\tended\t\t\t2 of 2 replicas\t"));
        using JsonDocument all = JsonDocument.Parse(await ToolRun.ReadAsync("tasks", "--all", "--json", "--data", data));
        Assert.That(all.RootElement.EnumerateArray().Select(static task => $"{task.GetProperty("name")}: {task.GetProperty("state")}"),
            Is.SupersetOf(["scrub: ended", "compaction: running", "old version collection: running"]));
        Assert.That((await ToolRun.CallAsync("tasks", "cancel", "n1", "7", "--data", data)).Code, Is.EqualTo(ExitCode.Failed));
    }

    private static async Task<object?> RunAsync(ShardForgeConnection connection, string text)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = text;
        return await command.ExecuteScalarAsync();
    }

    private static async Task<BackgroundTaskStatus> UntilTaskAsync(
        ShardForgeCluster observer, string name, BackgroundTaskState state, string? node = null)
    {
        BackgroundTaskStatus? found = null;
        await EventuallyAsync(async () => (found = (await observer.Admin.GetTasksAsync())
            .FirstOrDefault(task => task.Name == name && task.State == state && task.Node == (node ?? task.Node))) is not null,
                $"{name} is {state}");
        return found!;
    }
}
