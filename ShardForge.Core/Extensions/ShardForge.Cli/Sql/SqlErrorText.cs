using System.Globalization;
using ShardForge.Sql;

namespace ShardForge.Cli.Sql;

/// <summary>Formats a SQL error as psql does, with a caret under the error position.</summary>
internal static class SqlErrorText
{
    /// <param name="error">The error from the node.</param>
    /// <param name="statement">The statement's text.</param>
    /// <param name="firstLine">The line of the file on which the statement begins, or 0 if it is not from a file.</param>
    public static string Describe(ShardForgeSqlException error, string statement, int firstLine = 0)
    {
        string text = SqlCell.Show(error.Message);
        if (error.Position > 0 && error.Position <= statement.Length + 1)
        {
            // A bare carriage return ends a line too. The replacements keep the length, so the position stays valid.
            statement = statement.Replace("\r\n", " \n", StringComparison.Ordinal).Replace('\r', '\n');
            string before = statement[..Math.Min(error.Position - 1, statement.Length)];
            int begin = before.LastIndexOf('\n') + 1, end = statement.IndexOf('\n', begin), line = before.AsSpan().Count('\n') + 1;
            string shown = statement[begin..(end < 0 ? statement.Length : end)].TrimEnd();
            string head = string.Create(CultureInfo.InvariantCulture, $"line {line + Math.Max(0, firstLine - 1)}: ");
            text += $"\n{head}{SqlCell.Show(shown)}\n{new string(' ', head.Length + SqlCell.Show(before[begin..]).Length)}^";
        }
        else if (firstLine > 0)
        {
            text += string.Create(CultureInfo.InvariantCulture, $" (line {firstLine})");
        }

        if (error.Detail is { } detail)
            text += $"\n{SqlCell.Show(detail)}";
        return error.Hint is { } hint ? $"{text}\n{SqlCell.Show(hint)}" : text;
    }
}
