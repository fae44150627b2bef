using System.Text;
using ShardForge.Sql;
using ShardForge.Tests.Sql.Execution;

namespace ShardForge.Tests.Sql.Definitions;

/// <summary>Formats results as <see cref="SqlAnswers"/> does, and adds the object names and the detail to errors.</summary>
/// <remarks><code>
/// ERROR 23503 table c constraint c_p_fkey
/// Key (p)=(5) is not present in table "p".
/// </code></remarks>
internal static class DefinitionAnswers
{
    public static async Task<string> AnswerAsync(ShardForgeConnection connection, string text)
    {
        ShardForgeSqlException? seen = null;
        string answer = await SqlAnswers.AnswerAsync(connection, text, error => seen = error);
        return seen is null ? answer
            : Write(seen.SqlState!, seen.TableName, seen.ColumnName, seen.ConstraintName, seen.Detail);
    }

    private static string Write(string state, string? table, string? column, string? constraint, string? detail)
    {
        StringBuilder answer = new($"ERROR {state}");
        answer.Append(table is null ? "" : $" table {table}").Append(column is null ? "" : $" column {column}")
            .Append(constraint is null ? "" : $" constraint {constraint}");
        return (detail is null ? answer : answer.Append('\n').Append(detail)).ToString();
    }

    /// <summary>Converts an error that psql printed with <c>VERBOSITY=verbose</c> to the same format.</summary>
    public static string FromVerbose(string error)
    {
        Dictionary<string, string> fields = [];
        string last = "";
        foreach (string line in error.Split('\n'))
        {
            int end = line.IndexOf(":  ", StringComparison.Ordinal);
            bool isField = end > 0 && line[..end].All(static c => char.IsAsciiLetterUpper(c) || c == ' ');
            last = isField ? line[..end] : last;
            fields[last] = isField ? line[(end + 3)..] : $"{fields.GetValueOrDefault(last)}\n{line}";
        }

        return Write(fields["ERROR"][..5], fields.GetValueOrDefault("TABLE NAME"), fields.GetValueOrDefault("COLUMN NAME"),
            fields.GetValueOrDefault("CONSTRAINT NAME"), fields.GetValueOrDefault("DETAIL"));
    }
}
