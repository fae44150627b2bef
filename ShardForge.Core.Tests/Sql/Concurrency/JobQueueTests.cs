using System.Diagnostics;
using Npgsql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Nine workers on three nodes take jobs with <c>FOR UPDATE SKIP LOCKED</c>. <c>SHARDFORGE_JOBS</c> says how many.</summary>
[Category("Slow")]
public sealed class JobQueueTests
{
    private const int Workers = 9;
    private const string Next = "select id from job where state = 'new' order by id limit";

    [Test]
    public async Task Each_job_is_done_exactly_once_and_no_worker_sees_an_error()
    {
        int jobs = TestSettings.Number("SHARDFORGE_JOBS", 300);
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

        // The results have no key, so a job that is done twice leaves two rows.
        await cluster[0].RunAsync($"""
            create table job (id int primary key, state text not null);
            create index on job (state, id);
            create table result (job int, worker int);
            insert into job select generate_series(1, {jobs}), 'new'
            """);
        long begun = Stopwatch.GetTimestamp();
        int[] counts = await Task.WhenAll(Enumerable.Range(0, Workers).Select(worker => WorkAsync(cluster[worker % 3], worker)));
        TestContext.Out.WriteLine($"{jobs} jobs in {Stopwatch.GetElapsedTime(begun).TotalSeconds:0.0} s: {string.Join(' ', counts)}");

        Assert.That(counts.Sum(), Is.EqualTo(jobs));
        Assert.That(await cluster[1].RunAsync("select count(*), count(distinct job) from result"), Is.EqualTo($"{jobs}|{jobs}"));
        Assert.That(await cluster[2].RunAsync("select id from job where state <> 'done'"), Is.Empty);
        await cluster[0].AssertIndexesAgreeAsync();
    }

    /// <summary>Each node has one worker of each kind: a transaction for each job, an autocommit update, and a delete of several.</summary>
    private static async Task<int> WorkAsync(ShardForgeCluster node, int worker)
    {
        await using NpgsqlConnection session = await node.ConnectAsync();
        for (int total = 0; ;)
        {
            int taken = (worker / 3) switch
            {
                0 => await TakeInTransactionAsync(session, worker),
                1 => await TakeAsync(session, worker, $"update job set state = 'done' where id = ({Next} 1 for update skip locked)"),
                _ => await TakeAsync(session, worker, $"delete from job where id in ({Next} 3 for update skip locked)"),
            };
            if (taken == 0)
                return total;
            total += taken;
        }
    }

    private static async Task<int> TakeInTransactionAsync(NpgsqlConnection session, int worker)
    {
        await using NpgsqlTransaction transaction = await session.BeginTransactionAsync();
        if (await session.AskAsync($"{Next} 1 for update skip locked") is not int job)
            return 0;
        await session.AskAsync($"insert into result values ({job}, {worker}); update job set state = 'done' where id = {job}");
        await transaction.CommitAsync();
        return 1;
    }

    private static async Task<int> TakeAsync(NpgsqlConnection session, int worker, string change)
    {
        await using NpgsqlCommand command =
            new($"with taken as ({change} returning id) insert into result select id, {worker} from taken", session);
        return await command.ExecuteNonQueryAsync();
    }
}
