using Npgsql;
using ShardForge.Admin;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Monitoring;

/// <summary>Tests how the administration API lists, cancels and terminates SQL sessions.</summary>
public sealed class SessionListTests
{
    [Test]
    public async Task A_long_statement_hides_its_strings_if_it_mentions_a_password_after_the_cut()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 1);
        await using NpgsqlConnection client = await Wire.Connections.ConnectAsync(cluster[0]);
        await Wire.Connections.AskAsync(client, $"select 'secret' {new string(' ', 1_100)} as password");
        SessionOverview session = (await cluster[0].Admin.GetSessionsAsync()).Items.Single();
        Assert.That(session.Query, Does.StartWith("select '***'"));
    }

    [Test]
    public async Task Any_node_shows_who_blocks_whom_and_can_cancel_or_terminate_them()
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await cluster[0].RunAsync("create table t (id int primary key, password text); insert into t values (1, '')");
        await using NpgsqlConnection holder = await Wire.Connections.ConnectAsync(cluster[1], "Application Name=shop");
        await Wire.Connections.AskAsync(holder, "begin; update t set password = 'secret'");
        await using ShardForgeConnection waiter = await cluster[2].OpenAsync("begin");
        (int holding, int waiting) = (holder.ProcessID, await waiter.PidAsync());
        Task blocked = waiter.RunAsync("delete from t");

        IClusterAdmin admin = cluster[0].Admin;
        IReadOnlyList<SessionOverview> sessions = [];
        await SqlCalls.UntilAsync(async () => (sessions = (await admin.GetSessionsAsync()).Items) is [{ BlockedBy: [_] }, _], "the wait");
        Assert.That(sessions.Select(static each => $"{each.ProcessId}|{each.Node}|{each.IsInProcess}|{each.Application}|{each.State}|"
            + $"{each.WaitEvent}|{string.Concat(each.BlockedBy)}|{each.TransactionStart is not null}|{each.Query}"), Is.EqualTo(new[]
        {
            $"{waiting}|{cluster[2].GetStatus().NodeId}|True||active|transactionid|{holding}|True|delete from t",
            $"{holding}|{cluster[1].GetStatus().NodeId}|False|shop|idle in transaction|||True|update t set password = '***'",
        }));
        await cluster[0].UntilAnswerAsync("select pid, query from pg_stat_activity where wait_event_type = 'Lock'",
            $"{waiting}|delete from t");

        Assert.That((await admin.CancelSessionAsync(holding, dryRun: true)).IsPossible, Is.False, "it has no running statement");
        Assert.That((await admin.CancelSessionAsync(waiting, terminates: true, dryRun: true)).IsPossible, Is.False);
        Assert.That(async () => await admin.CancelSessionAsync(-1), Throws.InvalidOperationException);
        await SignalAsync(waiting, terminates: false);
        Assert.That(async () => await blocked, Throws.InstanceOf<ShardForgeSqlException>().With.Message.Contains("due to user request"));
        await SignalAsync(holding, terminates: true);
        Assert.That(await waiter.RunAsync("rollback; delete from t returning id, password"), Is.EqualTo("1|"));

        await waiter.CloseAsync();
        await SqlCalls.UntilAsync(async () => await admin.GetSessionsAsync() is { Items: [], Warnings: [] }, "no sessions");

        // A busy node may answer too late, before or after it has got the signal.
        Task SignalAsync(int processId, bool terminates) => SqlCalls.UntilAsync(async () =>
        {
            try
            {
                return (await admin.CancelSessionAsync(processId, terminates)).IsDone;
            }
            catch (Exception error) when (error is InvalidOperationException or OutcomeUnknownException)
            {
                return await admin.GetSessionsAsync() is { Warnings: [] } all
                    && !all.Items.Any(each => each.ProcessId == processId && (terminates || each.State == "active"));
            }
        }, "the signal");
    }
}
