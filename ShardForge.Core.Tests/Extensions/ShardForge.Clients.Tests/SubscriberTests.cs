using System.Diagnostics;
using System.Net;
using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;
using NpgsqlTypes;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Clients;

/// <summary>Real subscribers follow three nodes under kills, splits and moves, and end with equal rows.</summary>
public sealed class SubscriberTests
{
    private const ulong PositionsPerSecond = 262_144_000;
    private const string Items = "create table items (id int primary key, name text unique, n int)";
    private const string Query = "select coalesce(string_agg(concat_ws('|', id, name, n), ' ' order by id::text || '|'), '') from items";

    private static readonly TimeSpan s_patience = TimeSpan.FromMinutes(3);

    private readonly int _seed =
        int.TryParse(Environment.GetEnvironmentVariable("SHARDFORGE_SEED"), provider: null, out int seed) ? seed : Random.Shared.Next();

    private ShardForgeTestCluster _cluster = null!;
    private Server[] _nodes = [];

    [SetUp]
    public async Task StartAsync()
    {
        await TestContext.Out.WriteLineAsync($"SHARDFORGE_SEED={_seed}");
        _cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions
        {
            ShardCount = 2,
            Seed = _seed,
            ElectionTimeout = TimeSpan.FromSeconds(1),
            OperationTimeout = TimeSpan.FromSeconds(30),
            Postgres = new PostgresListenerOptions { EndPoint = new IPEndPoint(IPAddress.Loopback, 0), TrustLocal = true },
        });
        _nodes = [ServerOf(0), ServerOf(1), ServerOf(2)];
        await using NpgsqlDataSource first = NpgsqlDataSource.Create(_nodes[0].ConnectionString + ";Database=postgres");
        await using NpgsqlCommand create = first.CreateCommand("create database shardforge");
        await create.ExecuteNonQueryAsync();
        await RunAsync(_nodes[0], Items + "; create publication p for all tables");
    }

    [TearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [TestCase(18, "origin = none")]
    [TestCase(18, "binary = true, streaming = off")]
    [TestCase(16, "copy_data = true")]
    public async Task PostgreSQL_subscribes(int version, string options)
    {
        Server subscriber = ReferenceServer.CreateEmpty(Installed($"server-{version}", "bin"));
        await RunAsync(_nodes[0], "insert into items select i, 'n' || i, 0 from generate_series(1, 20) i");
        await RunAsync(subscriber, Items);
        await RunAsync(subscriber, $"create subscription s connection '{Hosts()}' publication p with ({options})");
        string rows = await StrikeAsync(() => RunAsync(subscriber, $"alter subscription s connection '{Hosts()}'"));
        await UntilAsync(async () => rows.Equals(await RunAsync(subscriber, Query))
            && await RunAsync(subscriber, "select srsubstate = 'r' from pg_subscription_rel") is true);
        Assert.That(await RunAsync(subscriber, Query), Is.EqualTo(rows));
        await RunAsync(subscriber, "drop subscription s");
        Assert.That(await RunAsync(_nodes[0], "select count(*) from pg_replication_slots where slot_name = 's'"), Is.Zero);
    }

    [Test]
    public async Task Programs_read_a_slot([Values("pg_recvlogical", "psycopg2")] string program)
    {
        string recvlogical = Installed("postgresql-18", "bin", "pg_recvlogical"), file = Path.GetTempFileName();
        await _nodes[0].RunAsync(recvlogical, "-d", "shardforge", "-S", "s", "-P", "pgoutput", "--create-slot");
        PgOutputReplica replica = new();
        try
        {
            await FollowAsync(() => replica.Rows, async (node, stopping) =>
            {
                // Both programs write each message with a line feed after it, and end with their connection.
                File.Delete(file);
                string server = $"host=127.0.0.1 port={node.Port} user=shardforge dbname=shardforge";
                ulong now = (ulong)(NpgsqlLogSequenceNumber)(await RunAsync(node, "select pg_current_wal_lsn()"))!;
                string end = $"{new NpgsqlLogSequenceNumber(now + (3 * PositionsPerSecond))}";
                using Process reader = program == "psycopg2"
                    ? Process.Start("/usr/bin/python3", [Path.Combine(AppContext.BaseDirectory, "Scripts", "slot.py"), server, end, file])
                    : Process.Start(recvlogical, ["-d", server, "-S", "s", "--start", "--no-loop", "-E", end, "-f", file,
                        "-F", "1", "-s", "1", "-o", "proto_version=1", "-o", "publication_names=p"]);
                await reader.WaitForExitAsync(CancellationToken.None);
                PgOutputReplica.Reader stream = replica.Open();
                for (ReadOnlySpan<byte> rest = File.Exists(file) ? await File.ReadAllBytesAsync(file, stopping) : []; !rest.IsEmpty;)
                    rest = stream.Read(rest)[1..];
            });
        }
        finally
        {
            File.Delete(file);
        }
    }

    [Test]
    public async Task The_client_for_node_loses_no_row_when_it_is_restarted()
    {
        string modules = Path.GetDirectoryName(Installed("node_modules", "pg-logical-replication"))!;
        Assert.That(await _nodes[1].RunAsync("env", $"NODE_PATH={modules}", "node", "restarts.js"), Is.EqualTo("2401 written, 0 lost\n"));
    }

    [Test]
    public async Task Npgsql_gets_each_transaction_once_if_it_resumes_at_its_own_position()
    {
        await RunAsync(_nodes[0], "select lsn from pg_create_logical_replication_slot('s', 'pgoutput')");
        (Dictionary<int, string> rows, NpgsqlLogSequenceNumber position) = ([], default);
        await FollowAsync(() => rows.Values, async (node, stopping) =>
        {
            await using LogicalReplicationConnection replication = new(node.ConnectionString);
            await replication.Open(stopping);
            Dictionary<int, string> open = new(rows);
            await foreach (PgOutputReplicationMessage message in replication.StartReplication(new PgOutputReplicationSlot("s"),
                new PgOutputReplicationOptions("p", PgOutputProtocolVersion.V1, binary: true), stopping, position))
            {
                ReplicationTuple? tuple =
                    (message as InsertMessage)?.NewRow ?? (message as UpdateMessage)?.NewRow ?? (message as KeyDeleteMessage)?.Key;
                if (tuple is not null)
                {
                    List<object> row = await tuple.Select(static (value, token) => value.Get(token)).ToListAsync(stopping);
                    Assert.That(open.Remove((int)row[0]), Is.EqualTo(message is not InsertMessage), $"{message} of row {row[0]}");
                    if (message is not DeleteMessage)
                        open.Add((int)row[0], string.Join('|', row));
                }

                if (message is TruncateMessage)
                    open.Clear();
                if (message is not CommitMessage commit)
                    continue;
                Assert.That(commit.TransactionEndLsn, Is.GreaterThan(position));
                (rows, position) = (new(open), commit.TransactionEndLsn);
                replication.SetReplicationStatus(position);
            }
        });
    }

    private static string Installed(params string[] parts) => Environment.GetEnvironmentVariable("SHARDFORGE_CLIENTS") is { } folder
        && Path.Combine([folder, .. parts]) is var path && Path.Exists(path) ? path
        : throw new IgnoreException($"{parts[0]} is not installed; see .ci/clients.");

    private static async Task<object?> RunAsync(Server server, string text)
    {
        await using NpgsqlConnection connection = new(server.ConnectionString + ";Pooling=false");
        await connection.OpenAsync();
        await using NpgsqlCommand command = new(text, connection);
        return await command.ExecuteScalarAsync();
    }

    private static async Task UntilAsync(Func<Task<bool>> condition)
    {
        for (Stopwatch waited = Stopwatch.StartNew(); waited.Elapsed < s_patience && !await condition();)
            await Task.Delay(200);
    }

    private Server ServerOf(int node) => new(((IPEndPoint)_cluster[node].PostgresEndPoint!).Port);

    private string Hosts() =>
        $"host=127.0.0.1,127.0.0.1,127.0.0.1 port={string.Join(',', _nodes.Select(static node => node.Port))} user=shardforge";

    /// <summary>Lets a consumer read from one node after the other during the faults, until it has the final rows.</summary>
    private async Task FollowAsync(Func<IEnumerable<string>> rows, Func<Server, CancellationToken, Task> read)
    {
        using CancellationTokenSource stopping = new();
        Task following = Task.Run(async () =>
        {
            for (int turn = 0; !stopping.IsCancellationRequested; turn++)
            {
                try
                {
                    await read(_nodes[turn % _nodes.Length], stopping.Token);
                }
                catch (Exception error) when (error is NpgsqlException or OperationCanceledException)
                {
                    await Task.Delay(100);
                }
            }
        });
        string expected = await StrikeAsync(static () => Task.CompletedTask);
        await UntilAsync(() => Task.FromResult(following.IsCompleted || Show() == expected));
        await stopping.CancelAsync();
        await following;
        Assert.That(Show(), Is.EqualTo(expected));

        string Show() => string.Join(' ', rows().Order(StringComparer.Ordinal));
    }

    /// <summary>Kills each node once under writes, with a split or a move while it is down, and returns the final rows.</summary>
    private async Task<string> StrikeAsync(Func<Task> restarted)
    {
        using CancellationTokenSource stopping = new();
        int commitCount = 0;
        Task[] writers = [.. Enumerable.Range(0, 2).Select(writer => Task.Run(() => WriteAsync(new Random(_seed + writer))))];
        for (int victim = 0; victim < _nodes.Length; victim++)
        {
            int other = (victim + 1) % _nodes.Length, wanted = Volatile.Read(ref commitCount) + 30;
            await UntilAsync(() => Task.FromResult(Volatile.Read(ref commitCount) >= wanted));
            await _cluster.KillAsync(victim);
            await RetryAsync(victim == 1 ? "vacuum full items" : $"alter table items set (colocation = {victim != 0})", other);
            await _cluster.RestartAsync(victim);
            _nodes[victim] = ServerOf(victim);
            await restarted();
            await _cluster[other].SplitShardAsync(_cluster[other].GetStatus().Shards[victim].ShardId);
        }

        await stopping.CancelAsync();
        await Task.WhenAll(writers);
        await RetryAsync("insert into items values (0, 'last', 0) on conflict do nothing", node: 0);
        Assert.That(commitCount, Is.GreaterThanOrEqualTo(90));
        return (string)(await RunAsync(_nodes[0], Query))!;

        Task RetryAsync(string text, int node) => UntilAsync(() => TryAsync(_nodes[node], text));

        async Task WriteAsync(Random random)
        {
            while (!stopping.IsCancellationRequested)
            {
                (int one, int two) = (random.Next(1, 11), random.Next(11, 21));
                string text = random.Next(40) switch
                {
                    0 => "truncate items; insert into items select i, 'n' || i, 0 from generate_series(1, 15) i",
                    < 5 => $"delete from items where id = {two}",
                    < 25 => $"insert into items values ({one}, 'm{random.Next()}', 0), ({two}, 'm{random.Next()}', 0) "
                        + "on conflict (id) do update set n = items.n + 1",
                    _ => $"update items set name = name || '~' where id in ({one}, {two}); update items a set name = rtrim(coalesce("
                        + $"(select name from items where id = {one + two} - a.id), a.name), '~') "
                        + $"where id in ({one}, {two}) and name like '%~'",
                };
                if (await TryAsync(_nodes[random.Next(_nodes.Length)], text))
                    Interlocked.Increment(ref commitCount);
                await Task.Delay(20);
            }
        }

        static async Task<bool> TryAsync(Server node, string text)
        {
            try
            {
                await RunAsync(node, text);
                return true;
            }
            catch (NpgsqlException)
            {
                return false;
            }
        }
    }
}
