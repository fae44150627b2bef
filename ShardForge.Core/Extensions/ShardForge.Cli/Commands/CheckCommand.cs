using System.CommandLine;
using ShardForge.Admin;
using ShardForge.Cli.Sql;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>check</c>, which compares indexes with their tables and checks constraints.</summary>
internal static class CheckCommand
{
    public static Command Create(ToolHost host) => host.Run(
        new("check", "Compares every index with its table, and checks all constraints. A problem gives exit code 1.",
            "shardforge check --data /var/lib/orders"),
        static async (session, token) =>
        {
            await using SqlTarget target = await SqlTarget.OpenAsync(session, token);
            ConsistencyReport found = await target.Admin.CheckAsync(token);
            if (session.Output.IsJson)
            {
                await session.Output.WriteJsonAsync(found, CliJson.Default.ConsistencyReport);
            }
            else if (!found.IsConsistent)
            {
                string[] columns = ["table", "name", "problem", "count", "examples"];
                await session.Output.WriteRowsAsync(columns, found.Problems.Select(static problem => (string?[])
                [
                    Show(problem.Table), Show(problem.Name), Show(problem.Description), Cell.Of(problem.Count),
                    Show(string.Join(' ', problem.Examples)),
                ]));
            }

            foreach (string skipped in found.Skipped)
                await session.TellAsync($"Not checked: {Show(skipped)}");
            string result = found.IsConsistent ? "consistent" : "inconsistent";
            await session.TellAsync(
                $"{found.Tables:N0} tables with {found.Rows:N0} rows and {found.IndexEntries:N0} index entries: {result}.");
            return found.IsConsistent ? ExitCode.Done : ExitCode.Difference;
        });

    // Names and keys are users' text, which must neither break a line nor reach the terminal as an escape sequence.
    private static string Show(string text) => string.Concat(text.Select(static letter => char.IsControl(letter) ? '?' : letter));
}
