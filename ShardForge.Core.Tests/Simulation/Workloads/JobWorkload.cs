using ShardForge.Sql;

namespace ShardForge.Tests.Simulation;

/// <summary>A job queue. Each job is done once, and a listener hears of every job once and in commit order.</summary>
/// <remarks>Jobs are numbered under the lock of one row, so their numbers have no gaps and are in the order of the commits.</remarks>
internal sealed class JobWorkload : Workload
{
    private readonly Outcomes _jobs = new("job");
    private long _highest;

    public override IEnumerable<Func<Client, Task>> Roles => [EnqueueAsync, WorkAsync, ListenAsync];

    public override Task PrepareAsync(ShardForgeCluster db, ISqlSession sql) => sql.QueryAsync("""
        create table jobs (id int primary key); create table results (job int);
        create table job_count (n bigint); insert into job_count values (0)
        """);

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql) =>
        _jobs.Check((await sql.QueryAsync("select id from jobs union all select job from results")).Select(static row => row[0]));

    private static Task WorkAsync(Client client) => client.SqlAsync("does a job", CallKind.Writes, async sql =>
    {
        await sql.QueryAsync("begin");
        if (await sql.NumberAsync("select id from jobs order by id limit 1 for update skip locked") is { } id)
        {
            await sql.QueryAsync("insert into results values ($1)", id);
            await (client.Dice.OneIn(3) ? client.LingerAsync() : Task.CompletedTask);
            await sql.QueryAsync("delete from jobs where id = $1", id);
        }

        await sql.QueryAsync("commit");
    });

    private async Task EnqueueAsync(Client client)
    {
        int id = _jobs.Add();
        _jobs[id] = await client.SqlAsync($"adds job {id}", CallKind.Writes, async sql =>
        {
            await sql.QueryAsync($"begin; insert into jobs values ({id}); savepoint s; notify jobs, 'cancelled'; rollback to s");
            long number = (await sql.NumberAsync("update job_count set n = n + 1 returning n"))!.Value;
            await sql.QueryAsync($"notify jobs, '{number}'");
            await sql.QueryAsync("commit");
            _highest = Math.Max(_highest, number);
        });
    }

    private Task ListenAsync(Client client) => client.CallAsync("listens for jobs", CallKind.Endless, async stop =>
    {
        ShardForgeConnection connection = await client.Db.Sql.OpenConnectionAsync(stop);
        await using ISqlSession sql = new AdoSession(connection);
        await sql.QueryAsync("listen jobs");
        long before = (await sql.NumberAsync("select n from job_count"))!.Value, last = 0;
        try
        {
            while (true)
                await HearAsync(stop);
        }
        catch (OperationCanceledException)
        {
            // The call does not end, and so fails the run, if a notification never arrives.
            for (long owed = _highest; Math.Max(before, last) < owed;)
                await HearAsync(CancellationToken.None);
        }

        async Task HearAsync(CancellationToken token)
        {
            string payload = (await connection.WaitForNotificationAsync(token)).Payload;
            if (!long.TryParse(payload, out long number) || (last == 0 ? number > before + 1 : number != last + 1))
                Report.Fail($"{client.Name} hears of job number '{payload}' after {last}. It has listened since {before} at the latest.");
            last = number;
        }
    });
}
