using System.CommandLine;
using System.Text;
using System.Text.Json;
using ShardForge.Cli.Import;
using ShardForge.Cli.Input;

namespace ShardForge.Cli.Commands;

/// <summary>The command <c>import</c>. It validates the whole file before it writes anything, so that errors can be fixed first.</summary>
internal static class ImportCommand
{
    public static Command Create(ToolHost host)
    {
        Argument<string> file = new("file") { Description = "A CSV or JSON lines file, or '-' for standard input." };
        Option<string> key = ColumnOption("key"), value = ColumnOption("value");
        Option<bool> csv = new("--csv") { Description = "Read the file as CSV, even if it starts like JSON." };
        Option<bool> noHeader = new("--no-header") { Description = "CSV: there is no header; each line has a key and a value." };
        Option<char?> separator = new("--separator")
        {
            Description = "CSV: the cell separator, or 'tab'.",
            HelpName = "character",
            CustomParser = ArgumentParsers.As<char?>(static text => ParseSeparator(text)),
        };
        Option<string?> encoding = TextEncoding.CreateOption();
        Option<int?> from = new("--from")
        {
            Description = "Resume an interrupted import at this line.",
            HelpName = "line",
            CustomParser = ArgumentParsers.AsNumber<int>(static line => line > 0, "--from is the number of a line."),
        };
        Option<bool> skip = new("--skip-errors") { Description = "Skip invalid lines." };
        Option<bool> dryRun = new("--dry-run") { Description = "Print what would be written, and write nothing. Needs no node." };
        ToolCommand command = new("import", "Imports keys and values from a spreadsheet's CSV file or from 'export'.",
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
            bool hasBegun = false;
            try
            {
                using InputText text =
                    await InputText.OpenAsync(session.Get(file), session.Console.Input, session.Get(encoding), isScript: false, token);
                ImportCheck check = await CheckAsync(session, text, session.Get(csv), choices, session.Get(from) ?? 1, token);
                hasBegun = true;
                return await ImportAsync(session, check, writer, session.Get(skip), token);
            }
            catch (Exception error) when (error is InvalidDataException or JsonException && !hasBegun)
            {
                throw new InvalidDataException($"{error.Message} Nothing was imported.", error);
            }
        });
    }

    private static Option<string> ColumnOption(string name) => new($"--{name}")
    {
        Description = $"The column or the JSON field of the {name}s.",
        HelpName = "name",
        DefaultValueFactory = _ => name,
    };

    private static async Task<ImportCheck> CheckAsync(
        Session session, InputText text, bool isCsv, CsvChoices choices, int firstLine, CancellationToken cancellationToken)
    {
        try
        {
            ImportFile source = ImportFile.Open(text, isCsv, choices, firstLine);
            if (source.Note is { } note)
                await session.TellAsync($"{note}");
            ImportCheck check = new(session, source);
            await check.RunAsync(cancellationToken);
            return check;
        }
        catch (DecoderFallbackException error)
        {
            throw text.Explain(error);
        }
    }

    // A null writer means a dry run.
    private static async Task<int> ImportAsync(
        Session session, ImportCheck check, ImportWriter? writer, bool skipsErrors, CancellationToken cancellationToken)
    {
        if (check.Faults > 0 && !skipsErrors)
        {
            await session.TellAsync($"Nothing was imported. Fix these lines, or give --skip-errors to skip them.");
            return ExitCode.Failed;
        }

        long skipped = check.Faults + check.Replaced;
        if (writer is null)
        {
            long entries = 0;
            await foreach (ImportRow row in check.ReadEntriesAsync(cancellationToken))
            {
                await session.Output.WriteLineAsync(JsonSerializer.Serialize(Entry.Of(row.ToEntry()), CliJson.Plain.Entry));
                entries++;
            }

            await session.TellAsync($"{entries:N0} entries would be imported.");
        }
        else
        {
            await writer.RunAsync(check.ReadEntriesAsync(cancellationToken), cancellationToken);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(new(writer.Count, skipped, writer.LastLine), CliJson.Default.ImportResult);
            await session.TellAsync($"{writer.Count:N0} entries were imported.");
        }

        return skipped > 0 ? ExitCode.Difference : ExitCode.Done;
    }

    private static char ParseSeparator(string text) => text switch
    {
        "tab" or "\\t" => '\t',
        { Length: 1 } => text[0],
        _ => throw new UsageException($"--separator is one character, or 'tab'; '{text}' is not."),
    };
}
