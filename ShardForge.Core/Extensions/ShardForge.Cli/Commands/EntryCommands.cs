using System.CommandLine;
using System.Text.Json;

namespace ShardForge.Cli.Commands;

/// <summary>The key-value commands: <c>get</c>, <c>scan</c>, <c>put</c> and <c>delete</c>.</summary>
internal static class EntryCommands
{
    /// <summary>The number of rows that a table shows without <c>--limit</c>.</summary>
    private const int TableRows = 100;

    private const double LifeSecondsMax = 36_500.0 * 86_400;

    public static Command Get(ToolHost host)
    {
        Argument<byte[]> key = KeyArgument();
        Option<DateTimeOffset?> at = TimeOption.CreateOption(host);
        ToolCommand command = new("get", "Prints the value of a key. An absent key prints nothing, and gives exit code 1.",
            "shardforge get user/17 --data /var/lib/orders",
            "shardforge get '\\x00ff' --at 10m --data /var/lib/orders")
        {
            key, at,
        };
        return host.RunOn(command, async (session, target, token) =>
        {
            byte[] bytes = session.Get(key);
            DateTimeOffset? moment = session.Get(at);
            await target.WarnAsync(session, token);
            byte[]? value = target.Stopped is { } stopped
                ? await stopped.GetAsync(bytes, moment, token)
                : await target.Node.GetAsync(bytes, new ReadOptions { At = moment }, token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(Entry.Of(bytes, value), CliJson.Default.Entry);
            else if (value is not null)
                await session.Output.WriteLineAsync(KeyText.Show(value));
            return value is null ? ExitCode.Difference : ExitCode.Done;
        });
    }

    public static Command Scan(ToolHost host)
    {
        Argument<KeyRange> prefix = PrefixArgument();
        Option<int?> limit = LimitOption($"The maximum number of keys. A table shows {TableRows} by default.");
        Option<bool> reverse = new("--reverse", "-r") { Description = "From the last key to the first." };
        Option<DateTimeOffset?> at = TimeOption.CreateOption(host);
        ToolCommand command = new("scan", "Lists keys and values in the order of the keys.",
            "shardforge scan user/ --limit 10 --data /var/lib/orders")
        {
            prefix, limit, reverse, at,
        };
        return host.RunOn(command, async (session, target, token) =>
        {
            KeyRange range = session.Get(prefix);
            int? most = session.Get(limit);
            ScanOptions scan = new() { Limit = most, Reverse = session.Get(reverse), At = session.Get(at) };
            await target.WarnAsync(session, token);
            if (session.Output.IsJson)
                await WriteJsonAsync(session, target.ScanAsync(range, scan, token));
            else if (session.Output.IsForPeople)
                await WriteTableAsync(session, target.ScanAsync(range, scan with { Limit = most ?? TableRows + 1 }, token), most);
            else
                await WriteLinesAsync(session, target.ScanAsync(range, scan, token));
            return ExitCode.Done;
        });
    }

    public static Command Put(ToolHost host)
    {
        Argument<byte[]> key = KeyArgument(), value = BytesArgument("value", "The value");
        Option<double?> life = new("--expires-in")
        {
            Description = "The time to live (TTL) in seconds.",
            HelpName = "seconds",
            CustomParser = ArgumentParsers.AsTime(TimeSpan.FromSeconds(1),
                static seconds => seconds is > 0 and < LifeSecondsMax, "--expires-in is in seconds, above zero and at most 100 years."),
        };
        ToolCommand command = new("put", "Writes the value of a key.",
            "shardforge put user/17 Ada --data /var/lib/orders",
            "shardforge put --data /var/lib/orders -- user/18 --json")
        {
            key, value, life,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            byte[] keyBytes = session.Get(key), valueBytes = session.Get(value);
            WriteBatch batch = session.Get(life) is { } seconds
                ? new WriteBatch().Put(keyBytes, valueBytes, TimeSpan.FromSeconds(seconds))
                : new WriteBatch().Put(keyBytes, valueBytes);
            await admin.WriteAsync(batch, token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(Entry.Of(keyBytes, valueBytes), CliJson.Default.Entry);
            return ExitCode.Done;
        });
    }

    public static Command Delete(ToolHost host)
    {
        Argument<byte[]> key = KeyArgument();
        ToolCommand command = new("delete", "Deletes a key. An absent key is not an error.",
            "shardforge delete user/17 --data /var/lib/orders")
        {
            key,
        };
        return host.RunOnNode(command, async (session, admin, token) =>
        {
            byte[] bytes = session.Get(key);
            await admin.WriteAsync(new WriteBatch().Delete(bytes), token);
            if (session.Output.IsJson)
                await session.Output.WriteJsonAsync(Entry.Of(bytes, value: null), CliJson.Default.Entry);
            return ExitCode.Done;
        });
    }

    public static Argument<byte[]> KeyArgument() => BytesArgument("key", "The key");

    public static Argument<KeyRange> PrefixArgument() => new("prefix")
    {
        Description = "Only keys with this prefix: text, or \\x and hexadecimal digits.",
        Arity = ArgumentArity.ZeroOrOne,
        DefaultValueFactory = static _ => KeyRange.All,
        CustomParser = ArgumentParsers.As(static text => KeyRange.Prefix(KeyText.Parse(text))),
    };

    public static Option<int?> LimitOption(string description) => new("--limit", "-l")
    {
        Description = description,
        HelpName = "n",
        CustomParser = ArgumentParsers.AsNumber<int>(static count => count >= 0, "--limit is a whole number, and not below zero."),
    };

    private static Argument<byte[]> BytesArgument(string name, string what) => new(name)
    {
        Description = $"{what}: text, or \\x and hexadecimal digits.",
        Arity = ArgumentArity.ExactlyOne,
        CustomParser = ArgumentParsers.As(KeyText.Parse),
    };

    // The entries are streamed, because they may not fit in memory.
    private static async Task WriteJsonAsync(Session session, IAsyncEnumerable<ScanEntry> entries)
    {
        TextWriter output = session.Console.Output;
        string separator = "[";
        await foreach (ScanEntry entry in entries)
        {
            await output.WriteAsync(separator);
            await output.WriteAsync(JsonSerializer.Serialize(Entry.Of(entry), CliJson.Plain.Entry));
            separator = ",\n";
        }

        await output.WriteLineAsync(separator.Length == 1 ? "[]" : "]");
    }

    private static async Task WriteLinesAsync(Session session, IAsyncEnumerable<ScanEntry> entries)
    {
        await foreach (ScanEntry entry in entries)
            await session.Output.WriteLineAsync($"{KeyText.Show(entry.Key)}\t{KeyText.Show(entry.Value)}");
    }

    private static async Task WriteTableAsync(Session session, IAsyncEnumerable<ScanEntry> entries, int? limit)
    {
        List<string?[]> rows = [];
        await foreach (ScanEntry entry in entries)
            rows.Add([KeyText.Show(entry.Key), KeyText.Show(entry.Value)]);
        bool hasMore = limit is null && rows.Count > TableRows;
        await session.Output.WriteRowsAsync(["key", "value"], hasMore ? rows.Take(TableRows) : rows);
        if (hasMore)
            await session.TellAsync($"There are more than these {TableRows}: give --limit, or send them to a file.");
    }
}
