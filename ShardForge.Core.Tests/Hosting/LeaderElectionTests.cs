using System.Data.Common;
using System.Threading.Channels;
using System.Transactions;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;
using ShardForge.Hosting;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Hosting;

[Parallelizable(ParallelScope.All)]
public sealed class LeaderElectionTests
{
    private const string Insert = "insert into t values (1)";

    private static readonly Func<ShardForgeCluster, Task>[] s_writes =
    [
        static async node => await node.PutAsync("put", ""),
        static async node => await node.AddAsync("add", 1),
        static async node => await node.WriteAsync(new WriteBatch().Put("batch", "")),
        static node => node.RunInTransactionAsync(static async (transaction, token) => await transaction.PutAsync("run", "", token)),
        static async node =>
        {
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync();
            await transaction.PutAsync("begin", "");
            await transaction.CommitAsync();
        },
        static async node =>
        {
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await node.PutAsync("scope", "");
            scope.Complete();
        },
        static async node =>
        {
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            await using ShardForgeDbTransaction transaction = await connection.BeginTransactionAsync();
            await transaction.KeyValues.PutAsync("view", "");
            await transaction.CommitAsync();
        },
        static node => node.RunAsync(Insert),
        static node => node.RunAsync($"do $$ begin {Insert}; commit; end $$"),
        static node => WithNpgsqlAsync(node, InsertAsync),
        static node => WithNpgsqlAsync(node, static async connection =>
        {
            await using NpgsqlTransaction transaction = await connection.BeginTransactionAsync();
            await InsertAsync(connection);
            await transaction.CommitAsync();
        }),
        static node => WithNpgsqlAsync(node, static async connection =>
        {
            await using NpgsqlBinaryImporter copy = await connection.BeginBinaryImportAsync("copy t from stdin (format binary)");
            await copy.WriteRowAsync(CancellationToken.None, 1);
            await copy.CompleteAsync();
        }),
    ];

    [Test]
    public async Task A_task_that_outlives_the_term_cannot_write_while_other_callers_can()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 1, Enlist = true });
        await cluster[0].RunAsync("create table t (n int)");
        TaskCompletionSource over = new();
        Task<int> straggler = null!;
        await cluster[0].RunAsLeaderAsync("job", async _ =>
        {
            Assert.That(await CountWritesAsync(cluster[0], Task.CompletedTask), Is.EqualTo(s_writes.Length));
            straggler = CountWritesAsync(cluster[0], over.Task);
        });
        over.SetResult();
        Assert.That(await straggler, Is.Zero);
        Assert.That(await CountWritesAsync(cluster[0], over.Task), Is.EqualTo(s_writes.Length));
        Assert.That(await cluster[0].RunAsync("select count(*) from t"), Is.EqualTo("10"));
    }

    [Test]
    public async Task A_commit_that_has_passed_its_check_fails_once_the_next_leader_has_started()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        ShardForgeTransaction paused = null!;
        await node.RunAsLeaderAsync("job", async token =>
        {
            paused = await node.BeginTransactionAsync(new() { Timeout = SqlCalls.Limit }, token);
            await paused.PutAsync("key", "", token);
            await paused.BeforeCommit!(paused.Inner, token);
        });
        await node.RunAsLeaderAsync("job", static _ => Task.CompletedTask);
        await Assert.ThatAsync(async () => await paused.Inner.CommitAsync(default), Throws.TypeOf<TransactionConflictException>());
    }

    [Test, Category("Slow")]
    public async Task A_paused_leader_is_replaced_and_cannot_commit_afterwards()
    {
        using CancellationTokenSource limit = new(2 * SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Enlist = true });
        await cluster[0].RunAsync("create table t (n int)");
        TaskCompletionSource elected = new(), resumed = new();
        List<int> writes = [];
        Task first = cluster[0].RunAsLeaderAsync("job", async _ =>
        {
            elected.TrySetResult();
            writes.Add(await CountWritesAsync(cluster[0], resumed.Task));
        }, limit.Token);
        await elected.Task.WaitAsync(limit.Token);
        await cluster.PauseAsync(0);
        await cluster[1].RunAsLeaderAsync("job", _ => cluster.ResumeAsync(0), limit.Token);
        await SqlCalls.UntilAsync(async () => await cluster[0].RunAsync("table t") is "", "the node to return");
        resumed.SetResult();
        await first;
        Assert.That(writes, Is.EqualTo([0, s_writes.Length]), $"seed {cluster.Seed}");
    }

    [Test, Category("Slow")]
    public async Task A_hosted_service_runs_on_one_copy_and_moves_after_an_error_a_stop_and_a_kill()
    {
        using CancellationTokenSource limit = new(2 * SqlCalls.Limit);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        Channel<Job> started = Channel.CreateUnbounded<Job>();
        IHost[] hosts = [.. Enumerable.Range(0, 3).Select(copy =>
        {
            HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(null);
            builder.Services.AddSingleton(cluster[copy]).AddScoped(_ => new Copy(copy, started)).AddShardForgeLeaderService<Job>("job");
            return builder.Build();
        })];
        await Task.WhenAll(hosts.Select(host => host.StartAsync(limit.Token)));
        Job job = await started.Reader.ReadAsync(limit.Token);
        job.Work.SetException(new InvalidDataException());
        job = await started.Reader.ReadAsync(limit.Token);
        await hosts[job.Number].StopAsync(limit.Token);
        Assert.That(job.ExecuteTask!.IsCanceled);
        Job killed = await started.Reader.ReadAsync(limit.Token);
        Assert.That(started.Reader.Count, Is.Zero);
        await cluster.KillAsync(killed.Number);
        Assert.That((await started.Reader.ReadAsync(limit.Token)).Number, Is.EqualTo(3 - job.Number - killed.Number));
        await Task.WhenAll(hosts.Select(host => host.StopAsync(limit.Token)));
        Array.ForEach(hosts, static host => host.Dispose());
    }

    [Test, Category("Slow")]
    public async Task A_client_node_leads_enlists_and_watches_before_and_after_it_takes_over_a_directory()
    {
        using CancellationTokenSource limit = new(2 * SqlCalls.Limit);
        using TempFolder folder = new();
        ShardForgeConfig config = new() { DataDirectory = folder, ShareDirectory = true, Enlist = true, ShardCount = 2 };
        await using ShardForgeCluster owner = await ShardForgeCluster.OpenAsync(config), node = await ShardForgeCluster.OpenAsync(config);
        await node.RunAsync("create table t (n int)");
        Task<int> watched = node.Sql.WatchTableAsync("t", await node.GetFeedPositionAsync()).SelectMany(static set => set.Changes)
            .Take(12).CountAsync(limit.Token).AsTask();
        await LeadAsync();
        await owner.DisposeAsync();
        await SqlCalls.UntilAsync(() => Task.FromResult(!node.IsClientNode), "the takeover");
        await LeadAsync();
        Assert.That($"{await watched}", Is.EqualTo(await node.RunAsync("select count(*) from t")));

        Task LeadAsync() => node.RunAsLeaderAsync("job", async token =>
        {
            Assert.That(await CountWritesAsync(node, Task.CompletedTask), Is.EqualTo(s_writes.Length));
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await node.PutAsync("key", "", token);
            await WithNpgsqlAsync(node, InsertAsync);
            scope.Complete();
        }, limit.Token);
    }

    /// <summary>Tries every way to write, and counts those that were not fenced.</summary>
    private static async Task<int> CountWritesAsync(ShardForgeCluster node, Task start)
    {
        await start;
        int count = 0;
        foreach (Func<ShardForgeCluster, Task> write in s_writes)
        {
            try
            {
                await write(node);
                count++;
            }
            catch (Exception error) when (error.GetBaseException() is LeadershipLostException or DbException { SqlState: "25006" })
            {
                // The write was fenced.
            }
        }

        return count;
    }

    private static async Task WithNpgsqlAsync(ShardForgeCluster node, Func<NpgsqlConnection, Task> work)
    {
        await using NpgsqlConnection connection = new(node.ConnectionString);
        await connection.OpenAsync();
        await work(connection);
    }

    private static async Task InsertAsync(NpgsqlConnection connection)
    {
        await using NpgsqlCommand command = new(Insert, connection);
        await command.ExecuteNonQueryAsync();
    }

    private sealed record Copy(int Number, ChannelWriter<Job> Started);

    private sealed class Job(Copy copy) : BackgroundService
    {
        public int Number => copy.Number;

        public TaskCompletionSource Work { get; } = new();

        protected override async Task ExecuteAsync(CancellationToken stoppingToken)
        {
            await copy.Started.WriteAsync(this, stoppingToken);
            await Work.Task.WaitAsync(stoppingToken);
        }
    }
}
