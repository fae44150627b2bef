using System.Collections.Concurrent;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Npgsql;

namespace ShardForge.Tests.WebConsole;

/// <summary>
/// Stops one of three processes with SIGSTOP while clients go on. When it continues, it has leases that have run out and requests that
/// were sent meanwhile, and must answer none of them from its old state.
/// </summary>
/// <remarks><c>SHARDFORGE_ROUNDS</c> is the number of pauses, and <c>SHARDFORGE_SEED</c> decides their lengths.</remarks>
[Category("Slow")]
[Platform(Exclude = "Win", Reason = "The test sends SIGSTOP.")]
public sealed class PausedNodeTests
{
    private const int Counters = 4;

    private static readonly TimeSpan s_limit = TimeSpan.FromMinutes(4);

    // Each query returns the number of the last round. Its table or the catalog changes only during a pause, and so is leased.
    private static readonly string[] s_leasedReads =
    [
        "select n from rare where id = 0", "select sum(n) from rare",
        "select count(*) - 2 from information_schema.columns where table_name = 'wide'",
    ];

    private readonly long[] _acknowledged = new long[Counters], _tried = new long[Counters];
    private readonly ConcurrentQueue<string> _wrong = new();
    private long _rare, _widened, _readCount;
    private volatile bool _isOver;

    [Test]
    public async Task A_paused_node_serves_no_stale_read_and_loses_no_write()
    {
        int seed = Setting("SHARDFORGE_SEED", 1);
        await TestContext.Out.WriteLineAsync($"SHARDFORGE_SEED={seed}");
        string folder = Directory.CreateTempSubdirectory("shardforge-").FullName;
        string[] addresses = FreeAddresses();
        string members = string.Join(',', addresses.Select(static (address, i) => $"n{i}={address}"));
        ToolProcess[] nodes = [.. addresses.Select((address, i) => new ToolProcess(folder,
            $"serve --data n{i} --node-id n{i} --listen {address} --members {members} --shards 3 --postgres 127.0.0.1:0 --trust-local"))];
        try
        {
            await Task.WhenAll(nodes.Select(static node => node.WaitUntilReadyAsync()));
            await RunAsync(nodes, new Random(seed));
        }
        finally
        {
            _isOver = true;
            foreach (ToolProcess node in nodes)
                await node.DisposeAsync();
            Directory.Delete(folder, recursive: true);
        }
    }

    private async Task RunAsync(ToolProcess[] nodes, Random random)
    {
        await using NpgsqlConnection first = await OpenAsync(nodes[0]);
        await UntilDoneAsync(first, $"""
            create table if not exists hot (id int primary key, n bigint); create table if not exists rare (id int primary key, n bigint);
            create table if not exists wide (id int primary key, n int);
            insert into hot select generate_series(0, {Counters - 1}), 0 on conflict do nothing;
            insert into rare values (0, 0), (1, 0) on conflict do nothing
            """);
        Task[] clients = [.. nodes.SelectMany(node => (Task[])[WriteAsync(node, random.Next()), ReadAsync(node, random.Next())])];
        for (int round = 1; round <= Setting("SHARDFORGE_ROUNDS", 3); round++)
        {
            ToolProcess paused = nodes[round % nodes.Length];
            await using NpgsqlConnection other = await OpenAsync(nodes[(round + 1) % nodes.Length]);
            NpgsqlConnection[] late = await Task.WhenAll(s_leasedReads.Select(_ => OpenAsync(paused)));
            for (int i = 0; i < 100 * late.Length; i++)
                await TryAsync(late[i % late.Length], s_leasedReads[i % late.Length]);

            await paused.SignalAsync("STOP");
            await UntilDoneAsync(other, $"update rare set n = {round} where id = 0");
            Volatile.Write(ref _rare, round);
            await UntilDoneAsync(other, $"alter table wide add column if not exists c{round} int");
            Volatile.Write(ref _widened, round);
            Task<long?>[] waiting = [.. late.Select(static (connection, i) => TryAsync(connection, s_leasedReads[i]))];
            await Task.Delay(random.Next(1_000));
            await paused.SignalAsync("CONT");

            Assert.That(await Task.WhenAll(waiting), Has.All.Null.Or.EqualTo(round), $"round {round}");
            foreach (NpgsqlConnection connection in late)
                await connection.DisposeAsync();
        }

        _isOver = true;
        await Task.WhenAll(clients).WaitAsync(s_limit);
        Assert.That(_wrong, Is.Empty);
        for (int id = 0; id < Counters; id++)
            Assert.That(await UntilDoneAsync(first, $"select n from hot where id = {id}"), Is.InRange(_acknowledged[id], _tried[id]));
        await TestContext.Out.WriteLineAsync($"{_acknowledged.Sum()} of {_tried.Sum()} writes were acknowledged, {_readCount} reads.");
    }

    private async Task WriteAsync(ToolProcess node, int seed)
    {
        Random random = new(seed);
        await using NpgsqlConnection connection = await OpenAsync(node);
        while (!_isOver)
        {
            int id = random.Next(Counters);
            string update = $"update hot set n = n + 1 where id = {id} returning n";
            string[] texts =
            [
                update, $"insert into hot values ({id}, 0) on conflict (id) do update set n = hot.n + 1 returning n",
                $"select n + 1 from hot where id = {id} for update; {update}",
            ];
            long least = Volatile.Read(ref _acknowledged[id]) + 1;
            Interlocked.Increment(ref _tried[id]);
            if (await CheckAsync(connection, texts[random.Next(texts.Length)], least))
                Interlocked.Increment(ref _acknowledged[id]);
            await Task.Delay(10);
        }
    }

    private async Task ReadAsync(ToolProcess node, int seed)
    {
        Random random = new(seed);
        await using NpgsqlConnection connection = await OpenAsync(node);
        while (!_isOver)
        {
            int id = random.Next(Counters);
            (string text, long least) = random.Next(8) switch
            {
                0 => ($"select n from hot where id = {id}", Volatile.Read(ref _acknowledged[id])),
                1 => ($"select max(n) from hot where id % {Counters} = {id}", Volatile.Read(ref _acknowledged[id])),
                2 => (s_leasedReads[2], Volatile.Read(ref _widened)),
                _ => (s_leasedReads[id % 2], Volatile.Read(ref _rare)),
            };
            if (await CheckAsync(connection, text, least))
                Interlocked.Increment(ref _readCount);
            await Task.Delay(5);
        }
    }

    /// <summary>Runs a statement whose answer must include everything that was acknowledged before it was sent.</summary>
    private async Task<bool> CheckAsync(NpgsqlConnection connection, string text, long least)
    {
        long? answer = await TryAsync(connection, text);
        if (answer < least)
            _wrong.Enqueue($"{text}: {answer}, although {least} was due");
        return answer is not null;
    }

    /// <returns>The first value, zero if there is none, or null after an error that a pause may cause.</returns>
    private static async Task<long?> TryAsync(NpgsqlConnection connection, string text)
    {
        try
        {
            await using NpgsqlCommand command = new(text, connection);
            return Convert.ToInt64(await command.ExecuteScalarAsync(), CultureInfo.InvariantCulture);
        }
        catch (PostgresException error) when (error.SqlState is "40001" or "40003" or "57P03")
        {
            return null;
        }
    }

    private static async Task<long> UntilDoneAsync(NpgsqlConnection connection, string text)
    {
        using CancellationTokenSource limit = new(s_limit);
        long? answer;
        while ((answer = await TryAsync(connection, text)) is null)
            await Task.Delay(50, limit.Token);
        return answer.Value;
    }

    private static async Task<NpgsqlConnection> OpenAsync(ToolProcess node)
    {
        NpgsqlConnection connection = new($"{node.ConnectionString};Max Auto Prepare=50");
        await connection.OpenAsync();
        return connection;
    }

    private static int Setting(string name, int otherwise) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } text ? int.Parse(text, CultureInfo.InvariantCulture) : otherwise;

    private static string[] FreeAddresses()
    {
        using TcpListener first = new(IPAddress.Loopback, 0), second = new(IPAddress.Loopback, 0), third = new(IPAddress.Loopback, 0);
        TcpListener[] listeners = [first, second, third];
        Array.ForEach(listeners, static listener => listener.Start());
        return Array.ConvertAll(listeners, static listener => listener.LocalEndpoint.ToString()!);
    }
}
