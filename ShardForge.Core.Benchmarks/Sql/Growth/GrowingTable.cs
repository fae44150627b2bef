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

    private readonly Random _random = new(Seed: 1);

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
            await copy.WriteAsync(NewBody(bodyBytes), NpgsqlDbType.Bytea);
        }

        await copy.CompleteAsync();
    }

    /// <summary>Gives random rows a new body.</summary>
    public async Task UpdateAsync(int count)
    {
        await using NpgsqlConnection connection = await OpenAsync();
        for (int done = 0; done < count; done += UpdatesPerTransaction)
        {
            await using NpgsqlBatch batch = new(connection);
            for (int i = done; i < Math.Min(count, done + UpdatesPerTransaction); i++)
            {
                batch.BatchCommands.Add(new("update t set body = $1 where id = $2")
                {
                    Parameters = { new() { Value = NewBody(RowBytes) }, new() { Value = _random.Next(rows) } },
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

    // The publication lives only as long as its slot, because a large transaction on a published table writes its rows twice.
    public Task CreateSlotAsync(string slot) => ExecuteAsync(
        $"create publication {slot} for table t, marks", $"select pg_create_logical_replication_slot('{slot}', 'pgoutput')");

    public Task MarkAsync(string slot) => ExecuteAsync($"insert into marks values ('{slot}')");

    /// <summary>Reads a slot up to its mark, and fails if no update came before that.</summary>
    public async Task ReadSlotAsync(string slot)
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
                return;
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

    private byte[] NewBody(int bytes)
    {
        byte[] body = new byte[bytes];
        _random.NextBytes(body);
        return body;
    }

    private async Task<NpgsqlConnection> OpenAsync(string? database = null)
    {
        NpgsqlConnection connection = new($"{servers.ConnectionString(database: database)};Max Auto Prepare=4");
        await connection.OpenAsync();
        return connection;
    }
}
