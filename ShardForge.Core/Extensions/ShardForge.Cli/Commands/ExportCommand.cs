using System.CommandLine;
using System.Text.Json;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The command <c>export</c>, which writes a consistent snapshot of keys and values in a format that <c>import</c> reads.
/// </summary>
internal static class ExportCommand
{
    public static Command Create(ToolHost host)
    {
        Argument<KeyRange> prefix = EntryCommands.PrefixArgument();
        Option<bool> csv = new("--csv") { Description = "Write CSV with the columns key and value, instead of JSON lines." };
        Option<bool> mark = new("--bom") { Description = "Write a byte order mark, which Excel needs to read CSV as UTF-8." };
        Option<DateTimeOffset?> at = TimeOption.CreateOption(host);
        ToolCommand command = new("export", "Writes keys and values as JSON lines or CSV, from one snapshot.",
            "shardforge export --data /var/lib/orders > orders.jsonl",
            "shardforge export user/ --csv --bom --data /var/lib/orders > users.csv")
        {
            prefix, csv, mark, at,
        };
        return host.RunOn(command, async (session, target, token) =>
        {
            bool isCsv = session.Get(csv);
            if (isCsv && session.Output.IsJson)
                throw new UsageException("--csv and --json are two forms: give one of them.");
            await target.WarnAsync(session, token);
            TextWriter output = session.Console.Output;
            if (session.Get(mark))
                await output.WriteAsync('\uFEFF');
            if (isCsv)
                await output.WriteAsync("key,value\r\n", token);
            long count = 0, expiring = 0;
            await foreach (ScanEntry entry in target.ScanAsync(session.Get(prefix), new ScanOptions { At = session.Get(at) }, token))
            {
                await output.WriteAsync(isCsv ? Row(entry) : JsonSerializer.Serialize(Entry.Of(entry), CliJson.Plain.Entry) + "\n", token);
                count++;
                expiring += entry.ExpiresAt is null ? 0 : 1;
            }

            if (isCsv && expiring > 0)
                await session.TellAsync($"{expiring:N0} values expire; CSV has no place for that, JSON lines have.");
            await session.TellAsync($"{count:N0} entries were exported.");
            return ExitCode.Done;
        });
    }

    private static string Row(ScanEntry entry)
    {
        // An empty key is written as \x, because the import treats an empty cell as a missing key.
        string key = entry.Key.Length == 0 ? "\\x" : CsvCell.Write(KeyText.ShowLines(entry.Key));
        return $"{key},{CsvCell.Write(KeyText.ShowLines(entry.Value))}\r\n";
    }
}
