using System.Data.Common;
using System.Globalization;
using System.Text;
using Npgsql;

namespace ShardForge.Benchmarks.Sql;

/// <summary>One workload of the SQL benchmark: the statements that each caller repeats.</summary>
/// <param name="Name">The name in the results.</param>
/// <param name="Callers">The numbers of concurrent sessions to measure.</param>
/// <param name="Prepare">Prepares a session's statements, and returns a function that runs them once.</param>
internal sealed record SqlWorkload(string Name, int[] Callers, Func<DbConnection, Random, Func<Task>> Prepare)
{
    public const int GroupCount = 10_000, AccountCount = 100_000;

    private const int PerStatement = 1_000, PerCommit = 10_000;

    private const string InOrder = "select code, note from items where code >= @code order by code limit 100";

    private static readonly int[] s_one = [1], s_both = [1, 16];

    private static long s_next = 1_000_000_000;

    public static SqlWorkload[] All(int rows) =>
    [
        new("select by primary key", s_both, (connection, random) =>
        {
            Statement select = new(connection, "select amount, note from items where id = @id", "id");
            return () => select.ReadAsync(1, (long)random.Next(rows));
        }),
        new("select by secondary index", s_one, (connection, random) =>
        {
            Statement select = new(connection, "select amount, note from items where code = @code", "code");
            return () => select.ReadAsync(1, (long)random.Next(rows));
        }),
        new("100 rows in order of an index", s_one, (connection, random) =>
        {
            Statement select = new(connection, InOrder, "code");
            return () => select.ReadAsync(100, (long)random.Next(rows - 100));
        }),
        new("count, sum, group by over all rows", s_one, (connection, _) =>
        {
            Statement select = new(connection, "select grp % 10, count(*), sum(amount) from items group by grp % 10");
            return () => select.ReadAsync(10);
        }),
        new("join with 10,000 rows, grouped", s_one, (connection, _) =>
        {
            Statement select = new(connection,
                "select g.kind, count(*), sum(i.amount) from items i join groups g on g.id = i.grp group by g.kind");
            return () => select.ReadAsync(20);
        }),

        // The writing workloads come last, so that all databases have the same rows for the queries above.
        new("the 100 rows, an update after every 20", s_one, (connection, random) =>
        {
            Statement select = new(connection, InOrder, "code"),
                update = new(connection, "update items set amount = 7 where id = @id", "id");
            int count = 0;
            return async () =>
            {
                await select.ReadAsync(100, (long)random.Next(rows - 100));
                if (++count % 20 == 0)
                    await update.ChangeAsync(1, (long)random.Next(rows));
            };
        }),
        new("insert", s_both, (connection, random) =>
        {
            Statement insert = new(connection, "insert into items (id, code, grp, amount, note) values (@id, @id, @grp, 5, @note)",
                "id", "grp", "note");
            return () => insert.ChangeAsync(1, Interlocked.Increment(ref s_next), (long)random.Next(GroupCount), Note(random));
        }),
        new("transfer", s_both, (connection, random) =>
        {
            Func<long, long, Task> transfer = PrepareTransfer(connection);
            return () =>
            {
                long payer = random.Next(AccountCount - 1);
                return transfer(payer, payer + 1);
            };
        }),
    ];

    public static string[] Tables { get; } =
    [
        "create table groups (id bigint primary key, kind bigint not null)",
        "create table accounts (id bigint primary key, balance bigint not null)",
        "create table transfers (id bigint primary key, payer bigint not null, payee bigint not null, amount bigint not null)",
        "create table items (id bigint primary key, code bigint not null, grp bigint not null, amount bigint not null, "
            + "note varchar(100) not null)",
    ];

    /// <summary>Prepares the transfer, and returns a function that moves one unit between two accounts.</summary>
    public static Func<long, long, Task> PrepareTransfer(DbConnection connection)
    {
        Statement read = new(connection, "select balance from accounts where id = @id", "id"),
            update = new(connection, "update accounts set balance = balance + @change where id = @id", "change", "id"),
            insert = new(connection, "insert into transfers (id, payer, payee, amount) values (@id, @payer, @payee, 1)", "id", "payer", "payee");
        return async (payer, payee) =>
        {
            await using DbTransaction transaction = await connection.BeginTransactionAsync();
            foreach (Statement statement in (ReadOnlySpan<Statement>)[read, update, insert])
                statement.Transaction = transaction;
            await read.ReadAsync(1, payer);
            await read.ReadAsync(1, payee);
            await update.ChangeAsync(1, -1L, payer);
            await update.ChangeAsync(1, 1L, payee);
            await insert.ChangeAsync(1, Interlocked.Increment(ref s_next), payer, payee);
            await transaction.CommitAsync();
        };
    }

    /// <summary>Fills a table with 1,000 rows per statement and 10,000 rows per transaction.</summary>
    public static async Task FillAsync(DbConnection connection, string table, int rows, Func<int, string> row)
    {
        for (int first = 0; first < rows; first += PerCommit)
        {
            await using DbTransaction transaction = await connection.BeginTransactionAsync();
            for (int from = first; from < Math.Min(rows, first + PerCommit); from += PerStatement)
            {
                StringBuilder text = new($"insert into {table} values ");
                text.AppendJoin(',', Enumerable.Range(from, Math.Min(PerStatement, rows - from)).Select(row));
                await using DbCommand insert = connection.CreateCommand();
                insert.CommandText = text.ToString();
                insert.Transaction = transaction;
                await insert.ExecuteNonQueryAsync();
            }

            await transaction.CommitAsync();
        }
    }

    /// <summary>
    /// Fills the items with a prepared single-row insert, in transactions of 10,000 rows. PostgreSQL gets batches of 1,000.
    /// </summary>
    public static async Task FillPreparedAsync(DbConnection connection, int from, int[] codes, Random random)
    {
        Statement insert = new(connection, "insert into items values (@id, @code, @grp, @amount, @note)",
            "id", "code", "grp", "amount", "note");
        foreach (int[] ids in Enumerable.Range(from, codes.Length - from).Chunk(PerCommit))
        {
            await using DbTransaction transaction = await connection.BeginTransactionAsync();
            insert.Transaction = transaction;
            IEnumerable<object[]> items = ids.Select(
                id => new object[] { (long)id, (long)codes[id], random.NextInt64(GroupCount), random.NextInt64(1_000), Note(random) });
            if (connection is NpgsqlConnection server)
            {
                foreach (object[][] some in items.Chunk(PerStatement))
                    await SendBatchAsync(server, some);
            }
            else
            {
                foreach (object[] item in items)
                    await insert.ChangeAsync(1, item);
            }

            await transaction.CommitAsync();
        }
    }

    private static async Task SendBatchAsync(NpgsqlConnection connection, object[][] items)
    {
        await using NpgsqlBatch batch = new(connection);
        foreach (object[] item in items)
        {
            NpgsqlBatchCommand insert = new("insert into items values ($1, $2, $3, $4, $5)");
            foreach (object value in item)
                insert.Parameters.AddWithValue(value);
            batch.BatchCommands.Add(insert);
        }

        await batch.ExecuteNonQueryAsync();
    }

    /// <summary>Generates a 64-character note, which brings a row to about 100 bytes.</summary>
    public static string Note(Random random) =>
        string.Create(CultureInfo.InvariantCulture, $"{random.NextInt64():x16}{random.NextInt64():x16}{random.NextInt64():x16}{random.NextInt64():x16}");

    /// <summary>A prepared statement and its parameters.</summary>
    private sealed class Statement
    {
        private readonly DbCommand _command;

        public Statement(DbConnection connection, string text, params string[] parameters)
        {
            _command = connection.CreateCommand();
            _command.CommandText = text;
            foreach (string name in parameters)
            {
                DbParameter parameter = _command.CreateParameter();
                parameter.ParameterName = name;
                _command.Parameters.Add(parameter);
            }
        }

        public DbTransaction? Transaction
        {
            set => _command.Transaction = value;
        }

        public async Task ReadAsync(int rows, params object[] values)
        {
            Set(values);
            await using DbDataReader reader = await _command.ExecuteReaderAsync();
            int count = 0;
            for (; await reader.ReadAsync(); count++)
            {
                for (int column = 0; column < reader.FieldCount; column++)
                    reader.GetValue(column);
            }

            Check(count, rows);
        }

        public async Task ChangeAsync(int rows, params object[] values)
        {
            Set(values);
            Check(await _command.ExecuteNonQueryAsync(), rows);
        }

        private void Set(object[] values)
        {
            for (int i = 0; i < values.Length; i++)
                _command.Parameters[i].Value = values[i];
        }

        private void Check(int count, int expected)
        {
            if (count != expected)
                throw new InvalidOperationException($"{count} rows instead of {expected}: {_command.CommandText}");
        }
    }
}
