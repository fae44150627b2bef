using System.Text;
using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Runs statements in one session and formats their results as text, in the same format as <see cref="PostgresServer"/>.</summary>
/// <remarks><code>
/// id integer|name text          columns with their types
/// 1|Ann                         rows
/// 2|NULL
/// 2 rows                        of a change without RETURNING
/// ERROR 23505                   the SQLSTATE alone: messages may differ
/// </code></remarks>
internal static class SqlAnswers
{
    public static Task<string> AnswerAsync(ShardForgeConnection connection, string text, params object?[] parameters) =>
        AnswerAsync(connection, text, static _ => { }, parameters);

    /// <summary>Runs the statements, and also passes any error to <paramref name="fails"/>.</summary>
    public static async Task<string> AnswerAsync(
        ShardForgeConnection connection, string text, Action<ShardForgeSqlException> fails, params object?[] parameters)
    {
        await using ShardForgeCommand command = new(text, connection);
        foreach (object? parameter in parameters)
            command.Parameters.Add(new ShardForgeParameter(null, parameter));
        try
        {
            await using ShardForgeDataReader reader = await command.ExecuteReaderAsync();
            if (reader.FieldCount == 0)
                return reader.RecordsAffected < 0 ? "done" : $"{reader.RecordsAffected} rows";
            StringBuilder answer = new();
            answer.AppendJoin('|', Enumerable.Range(0, reader.FieldCount)
                .Select(column => $"{reader.GetName(column)} {reader.GetDataTypeName(column)}"));
            while (await reader.ReadAsync())
            {
                answer.Append('\n').AppendJoin('|', Enumerable.Range(0, reader.FieldCount)
                    .Select(column => reader.IsDBNull(column) ? "NULL" : reader.GetString(column)));
            }

            return answer.ToString();
        }
        catch (ShardForgeSqlException error)
        {
            fails(error);
            return $"ERROR {error.SqlState}";
        }
        catch (Exception error) when (error is InvalidCastException or NullReferenceException or IndexOutOfRangeException)
        {
            return $"BUG {error}";
        }
    }
}
