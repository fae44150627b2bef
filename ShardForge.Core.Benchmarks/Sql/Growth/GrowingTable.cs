using Npgsql;
using Npgsql.Replication;
using Npgsql.Replication.PgOutput;
using Npgsql.Replication.PgOutput.Messages;
using NpgsqlTypes;
using ShardForge.Benchmarks.Sql.Overload;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Growth;

/// <summary>A table of rows of 1 KB that cannot be compressed, with a random column to index, and what a client does with it.</summary>
internal sealed class GrowingTable(SqlServers servers, int rows)
{
    public const int RowBytes = 1_000;
    public const string CreateIndex = "create index t_k on t (k)";

    private const int UpdatesPerTransaction = 50;

    // A generator without a seed is many times faster, and only the first byte of a body matters.
    private readonly Random _random = new(Seed: 1), _bodies = new();
    private int _rounds;

    public int Rows => rows;

    public long Bytes => (long)rows * RowBytes;

    public Task ExecuteAsync(params string[] statements) => OverloadBenchmark.ExecuteAsync(servers, database: null, statements);

    // A row in the table of marks tells the reader of a slot that it has got everything.
    public Task CreateAsync(bool hasKey = true) => ExecuteAsync(
        $"create table t (id int {(hasKey ? "primary key" : "not null")}, k bigint, body bytea) with (autovacuum_enabled = false)",
        "create table marks (slot text primary key)");

    /// <summary>Loads all rows with one <c>COPY</c>.</summary>
    public async Task LoadAsync(int bodyBytes = RowBytes)
    {
        await using NpgsqlConnection connection = await OpenAsync();
        await using NpgsqlBinaryImporter copy = await connection.BeginBinaryImportAsync("copy t from stdin (format binary)");
        copy.Timeout = TimeSpan.Zero;
        for (int id = 0; id < rows; id++)
        {
            await copy.StartRowAsync();
            await copy.WriteAsync(id, NpgsqlDbType.Integer);
            await copy.WriteAsync(_random.NextInt64(), NpgsqlDbType.Bigint);
            await copy.WriteAsync(NewBody(bodyBytes, stamp: (byte)id), NpgsqlDbType.Bytea);
        }

        await copy.CompleteAsync();
    }

    /// <summary>Gives random rows a new body.</summary>
    public Task UpdateAsync(int count) => UpdateAsync(new UpdateRound(count, Seed: ++_rounds));

    public async Task UpdateAsync(UpdateRound round)
    {
        await using NpgsqlConnection connection = await OpenAsync();
        foreach ((int Id, byte Stamp)[] transaction in round.Pick(rows).Chunk(UpdatesPerTransaction))
        {
            await using NpgsqlBatch batch = new(connection);
            foreach ((int id, byte stamp) in transaction)
            {
                batch.BatchCommands.Add(new("update t set body = $1 where id = $2")
                {
                    Parameters = { new() { Value = NewBody(RowBytes, stamp) }, new() { Value = id } },
                });
            }

            await batch.ExecuteNonQueryAsync();
        }
    }

    /// <summary>Counts the rows, and fails unless all are there.</summary>
    public async Task CountAsync(string? database = null)
    {
        await using NpgsqlConnection connection = await OpenAsync(database);
        await using NpgsqlCommand command = new("select count(*) from t", connection);
        if (await command.ExecuteScalarAsync() is var count && !Equals(count, (long)rows))
            throw new InvalidOperationException($"{servers.Name} has {count} rows instead of {rows}.");
    }

    /// <summary>Reads all rows and the whole index, and fails unless they are what the load and these updates have left.</summary>
    public async Task CheckAsync(UpdateRound[] rounds, string? database = null)
    {
        Dictionary<int, byte> stamps = [];
        foreach ((int id, byte stamp) in rounds.SelectMany(round => round.Pick(rows)))
            stamps[id] = stamp;
        decimal sum = 0;
        for (int id = 0; id < rows; id++)
            sum += (id + 1L) * stamps.GetValueOrDefault(id, (byte)id);

        await using NpgsqlConnection connection = await OpenAsync(database);
        string[] table = await ReadAsync("select count(*), sum(k), sum(length(body)), sum((id + 1::bigint) * get_byte(body, 0)) from t");
        string[] index = await ReadAsync("select count(*), sum(k) from t where k >= 0");
        string[] found = [.. table, .. index], expected = [$"{rows}", table[1], $"{Bytes}", $"{sum}", $"{rows}", table[1]];
        if (!found.SequenceEqual(expected))
        {
            throw new InvalidOperationException(
                $"The counts and sums of the table and its index are {string.Join(", ", found)} instead of {string.Join(", ", expected)}.");
        }

        async Task<string[]> ReadAsync(string query)
        {
            await using NpgsqlCommand command = new(query, connection);
            await using NpgsqlDataReader reader = await command.ExecuteReaderAsync();
            await reader.ReadAsync();
            return [.. Enumerable.Range(0, reader.FieldCount).Select(column => $"{reader[column]}")];
        }
    }

    /// <summary>How many updates a slot sends at least. A transaction that updates a row twice may send it once.</summary>
    public long CountChanges(UpdateRound round) =>
        round.Pick(rows).Chunk(UpdatesPerTransaction).Sum(static transaction => transaction.DistinctBy(static it => it.Id).Count());

    // The publication lives only as long as its slot, because a large transaction on a published table writes its rows twice.
    public Task CreateSlotAsync(string slot) => ExecuteAsync(
        $"create publication {slot} for table t, marks", $"select pg_create_logical_replication_slot('{slot}', 'pgoutput')");

    public Task MarkAsync(string slot) => ExecuteAsync($"insert into marks values ('{slot}')");

    /// <summary>Reads a slot up to its mark, and fails if no update came before that.</summary>
    /// <returns>The number of updates.</returns>
    public async Task<long> ReadSlotAsync(string slot)
    {
        await using LogicalReplicationConnection replication = new(servers.ConnectionString());
        replication.WalReceiverTimeout = Timeout.InfiniteTimeSpan;
        await replication.Open();
        long updates = 0;
        await foreach (PgOutputReplicationMessage message in replication.StartReplication(
            new PgOutputReplicationSlot(slot), new PgOutputReplicationOptions(slot, PgOutputProtocolVersion.V1), default))
        {
            updates += message is UpdateMessage ? 1 : 0;
            if (message is InsertMessage { Relation.RelationName: "marks" } && updates > 0)
                return updates;
            if (message is CommitMessage)
                replication.SetReplicationStatus(message.WalEnd);
        }

        throw new InvalidOperationException($"The slot {slot} of {servers.Name} has ended early.");
    }

    // The server may take a moment to see that the slot's reader has gone.
    public Task DropSlotAsync(string slot) => StepCost.UntilAsync(async () =>
    {
        try
        {
            await ExecuteAsync($"select pg_drop_replication_slot('{slot}')", $"drop publication {slot}");
            return true;
        }
        catch (PostgresException error) when (error.SqlState == PostgresErrorCodes.ObjectInUse)
        {
            return false;
        }
    }, $"The slot {slot} stays in use.");

    // The first byte tells a check which write the row has.
    private byte[] NewBody(int bytes, byte stamp)
    {
        byte[] body = new byte[bytes];
        _bodies.NextBytes(body);
        body[0] = stamp;
        return body;
    }

    private async Task<NpgsqlConnection> OpenAsync(string? database = null)
    {
        NpgsqlConnection connection = new($"{servers.ConnectionString(database: database)};Max Auto Prepare=4");
        await connection.OpenAsync();
        return connection;
    }
}
