using System.Collections.Concurrent;
using Npgsql;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>One SQL client for each node. They go on while their nodes are stopped or killed, and record what they were told.</summary>
/// <remarks>A payment raises the balance of one of a few shared accounts, and inserts a row with a serial key that refers to it.</remarks>
internal sealed class SqlClients : IAsyncDisposable
{
    public const string Tables = """
        create table account (id int primary key, balance bigint not null);
        create table payment (id serial primary key, name text not null unique, account int not null references account, amount int);
        create index on payment (account);
        insert into account select generate_series(0, 3), 0
        """;

    private readonly ConcurrentDictionary<string, int> _ports = [], _counts = [], _errors = [];

    /// <summary>The id of each acknowledged payment, by its name.</summary>
    private readonly ConcurrentDictionary<string, string> _acknowledged = [];
    private readonly ConcurrentBag<string> _unknown = [];
    private readonly List<Task> _clients = [];
    private volatile bool _isOver;

    /// <summary>Starts the client of a node, or tells it the port on which the node listens since its restart.</summary>
    public void Use(string node, int port)
    {
        _ports[node] = port;
        if (_counts.TryAdd(node, 0))
            _clients.Add(Task.Run(() => WorkAsync(node)));
    }

    /// <summary>The node is about to end, so its client may lose its connection.</summary>
    public void ExpectEnd(string node) => _ports.TryRemove(node, out _);

    /// <summary>Waits until <paramref name="count"/> more payments were acknowledged through each running node.</summary>
    public async Task WaitForPaymentsAsync(int count)
    {
        foreach ((string node, int target) in _ports.Keys.Select(node => (node, _counts[node] + count)).ToList())
        {
            await MixedCluster.UntilAsync(
                async () =>
                {
                    await Task.WhenAll(_clients.Where(static client => client.IsFaulted));
                    return _counts[node] >= target;
                },
                $"{node}: {count} payments");
        }
    }

    /// <summary>
    /// Stops the clients. Checks that every node has each acknowledged payment under its id, no refused payment, and matching balances.
    /// </summary>
    public async Task VerifyAsync()
    {
        _isOver = true;
        await Task.WhenAll(_clients);
        TestContext.Out.WriteLine($"{_acknowledged.Count} payments, {_unknown.Count} unknown; errors: {string.Join(' ', _errors)}");
        foreach (int port in _ports.Values)
        {
            await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port);
            Dictionary<string, string> stored = (await connection.RunAsync("select name, id from payment")).Split(' ')
                .Select(static row => row.Split('|')).ToDictionary(static row => row[0], static row => row[1]);
            Assert.That(_acknowledged.Except(stored), Is.Empty, "acknowledged and lost");
            Assert.That(stored.Keys.Except(_acknowledged.Keys).Except(_unknown), Is.Empty, "refused and stored");
            Assert.That(
                await connection.RunAsync(
                    "select * from account a where balance <> (select sum(amount) from payment where account = a.id)"),
                Is.Empty, "These balances differ from the sums of their payments.");
        }
    }

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await Task.WhenAll(_clients).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task WorkAsync(string node)
    {
        using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(20));
        for (int number = 0; await pace.WaitForNextTickAsync() && !_isOver; number++)
        {
            if (!_ports.TryGetValue(node, out int port))
                continue;
            string name = $"{node}/{number}";
            try
            {
                await using NpgsqlConnection connection = await SqlCalls.ConnectAsync(port);
                _acknowledged[name] = await PayAsync(connection, name, number);
                _counts[node]++;
            }
            catch (PostgresException error) when (error.SqlState is "40001" or "40P01" or "57P03" or "40003")
            {
                _errors.AddOrUpdate(error.SqlState, 1, static (_, count) => count + 1);
                if (error.SqlState == "40003")
                    _unknown.Add(name);
            }
            catch (NpgsqlException error) when (error.SqlState is null or "57P01" && _ports.GetValueOrDefault(node) != port)
            {
                _unknown.Add(name);
            }
        }
    }

    /// <returns>The id of the payment.</returns>
    private static async Task<string> PayAsync(NpgsqlConnection connection, string name, int number)
    {
        (int account, int amount) = (Random.Shared.Next(4), number + 1);
        string insert = $"insert into payment (name, account, amount) values ('{name}', {account}, {amount}) returning id";
        string update = $"update account set balance = balance + {amount} where id = {account}";
        if (number % 3 == 0)
            return await connection.RunAsync($"with changed as ({update}) {insert}");
        await connection.RunAsync($"begin isolation level {(number % 3 == 1 ? "read committed" : "repeatable read")}");
        string balance = await connection.RunAsync($"select balance from account where id = {account} for update");
        string id = await connection.RunAsync($"update account set balance = {balance} + {amount} where id = {account}; {insert}");
        await connection.RunAsync("commit");
        return id;
    }
}
