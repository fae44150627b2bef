using System.CommandLine;
using System.Text.Json;
using ShardForge.Cli.Import;

namespace ShardForge.Cli.Commands;

/// <summary>
/// The command <c>import</c>: reads the whole file before it writes anything, so that what is unclear is said while it can still be mended.
/// </summary>
internal static class ImportCommand
{
    private const int FaultsShown = 10;

    public static Command Create(ToolHost host)
    {
        Argument<string> file = new("file") { Description = "CSV or JSON lines; '-': from standard input." };
        Option<string> key = ColumnOption("key"), value = ColumnOption("value");
        Option<bool> csv = new("--csv") { Description = "It is CSV, even where it begins like JSON." };
        Option<bool> noHeader = new("--no-header") { Description = "CSV: the first line is data; a key and a value in each." };
        Option<char?> separator = new("--separator")
        {
            Description = "CSV: between two cells; 'tab' for a tab.",
            HelpName = "character",
            CustomParser = Typed.As<char?>(static text => ParseSeparator(text)),
        };
        Option<string?> encoding = new("--encoding") { Description = "Where it is not found out: windows-1251, gbk.", HelpName = "name" };
        Option<int?> from = new("--from")
        {
            Description = "Go on at this line, after an import that was cut off.",
            HelpName = "line",
            CustomParser = Typed.AsNumber<int>(static line => line > 0, "--from is the number of a line."),
        };
        Option<bool> skip = new("--skip-errors") { Description = "Leave out lines that are not understood." };
        Option<bool> dryRun = new("--dry-run") { Description = "Print what would be written, and write nothing. Needs no node." };
        ToolCommand command = new("import", "Writes the keys and values of a file, as spreadsheets and 'export' save them.",
            "shardforge import users.csv --key id --value name --data /var/lib/orders",
            "shardforge import orders.jsonl --from 20001 --data /var/lib/orders")
        {
            file, csv, key, value, noHeader, separator, encoding, from, skip, dryRun,
        };
        return host.Run(command, async (session, token) =>
        {
            CsvChoices choices = new(session.Get(key)!, session.Get(value)!, session.Get(separator), session.Get(noHeader));
            await using Target? target = session.Get(dryRun) ? null : await session.OpenTargetAsync(token);
            ImportWriter? writer = target is null ? null : new ImportWriter(target.Node, session);
            using InputText text = await InputText.OpenAsync(session.Get(file), session.Console.Input, session.Get(encoding), token);
            ImportFile source = ImportFile.Open(text, session.Get(csv), choices, session.Get(from) ?? 1);
            foreach (string note in source.Notes)
                await session.TellAsync($"{note}");
            (long entries, long faults) = await CheckAsync(session, source, token);
            if (faults > 0 && !session.Get(skip))
            {
                await session.TellAsync($"Nothing was imported. Mend these lines, or give --skip-errors to leave them out.");
                return ExitCode.Failed;
            }

            if (writer is null)
            {
                await PrintAsync(session, source, token);
                await session.TellAsync($"{entries:N0} entries would be imported.");
            }
            else
            {
                await writer.RunAsync(source, token);
                if (session.Output.IsJson)
                    await session.Output.WriteJsonAsync(new(writer.Count, faults, writer.LastLine), CliJson.Default.ImportResult);
                await session.TellAsync($"{writer.Count:N0} entries were imported.");
            }

            return faults > 0 ? ExitCode.Difference : ExitCode.Done;
        });
    }

    private static Option<string> ColumnOption(string name) => new($"--{name}")
    {
        Description = $"CSV: the column of the {name}s.",
        HelpName = "name",
        DefaultValueFactory = _ => name,
    };

    private static async Task<(long Entries, long Faults)> CheckAsync(
        Session session, ImportFile source, CancellationToken cancellationToken)
    {
        long entries = 0, faults = 0;
        await foreach (ImportRow row in source.ReadAsync(cancellationToken))
        {
            if (row.Fault is null)
                entries++;
            else if (++faults <= FaultsShown)
                await session.TellAsync($"Line {row.Line}: {row.Fault}.");
        }

        if (faults > FaultsShown)
            await session.TellAsync($"And {faults - FaultsShown:N0} more lines.");
        return (entries, faults);
    }

    private static async Task PrintAsync(Session session, ImportFile source, CancellationToken cancellationToken)
    {
        await foreach (ImportRow row in source.ReadAsync(cancellationToken))
        {
            if (row.Fault is null)
                await session.Output.WriteLineAsync(JsonSerializer.Serialize(Entry.Of(row.ToEntry()), CliJson.Plain.Entry));
        }
    }

    private static char ParseSeparator(string text) => text switch
    {
        "tab" or "\\t" => '\t',
        { Length: 1 } => text[0],
        _ => throw new UsageException($"--separator is one character, or 'tab'; '{text}' is not."),
    };
}
