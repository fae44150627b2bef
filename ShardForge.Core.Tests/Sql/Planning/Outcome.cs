using System.Data;
using System.Data.Common;
using Npgsql;

namespace ShardForge.Tests.Sql.Planning;

/// <summary>
/// The result or error of a statement, with all values as text. It comes from the in-process ADO.NET provider or from Npgsql.
/// </summary>
internal sealed record Outcome(string Header, List<string?[]> Rows, DbException? Error = null)
{
    public static async Task<Outcome> OfAsync(DbConnection connection, string statement, object[]? values = null, bool prepares = false)
    {
        await using DbCommand command = connection.CreateCommand();
        command.CommandText = statement;
        if (command is NpgsqlCommand remote)
            remote.AllResultTypesAreUnknown = true;
        foreach (object value in values ?? [])
        {
            if (value is DbParameter given)
            {
                command.Parameters.Add(given);
                continue;
            }

            // A NULL is given as its type.
            DbParameter parameter = command.CreateParameter();
            parameter.Value = value is DbType ? DBNull.Value : value;
            if (value is DbType type)
                parameter.DbType = type;
            command.Parameters.Add(parameter);
        }

        try
        {
            if (prepares)
                await command.PrepareAsync();
            await using DbDataReader reader = await command.ExecuteReaderAsync();
            int[] columns = [.. Enumerable.Range(0, reader.FieldCount)];
            string header = string.Join('|', columns.Select(i => $"{reader.GetName(i)} {TypeOf(reader, i)}"));
            List<string?[]> rows = [];
            while (await reader.ReadAsync())
                rows.Add(Array.ConvertAll(columns, i => reader.IsDBNull(i) ? null : reader.GetString(i)));
            return new Outcome(columns.Length == 0 ? $"{reader.RecordsAffected} rows" : header, rows);
        }
        catch (DbException error) when (error.SqlState is not null)
        {
            return new Outcome($"ERROR {error.SqlState}", [], error);
        }
    }

    /// <summary>The two providers spell a numeric's scale and a type's schema differently.</summary>
    private static string TypeOf(DbDataReader reader, int column) =>
        reader.GetDataTypeName(column).Replace(", ", ",").Replace(",0)", ")").Replace("public.", "");

    public override string ToString() =>
        string.Join('\n', Rows.Select(static row => string.Join('|', row.Select(static value => value ?? "NULL"))).Prepend(Header));
}
