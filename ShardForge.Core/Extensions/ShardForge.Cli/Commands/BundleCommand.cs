using System.CommandLine;
using System.IO.Compression;
using System.Runtime.InteropServices;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;

namespace ShardForge.Cli.Commands;

/// <summary>The machine that the command runs on.</summary>
internal sealed record MachineFacts(string Tool, string System, string Architecture, int Processors, string Runtime, DateTimeOffset At);

/// <summary>The command <c>debug bundle</c>, which collects diagnostics for a bug report in one file, without any keys or values.</summary>
internal static class BundleCommand
{
    public static Command Create(ToolHost host)
    {
        Argument<string> file = new("file") { Description = "The zip file, which must not exist yet." };
        ToolCommand bundle = new(
            "bundle", "Puts status, settings, transactions and versions into a zip file. No keys and no values are in it.",
            "shardforge debug bundle orders.zip --data /var/lib/orders")
        {
            file,
        };
        host.RunOn(bundle, async (session, target, token) =>
        {
            string path = session.Get(file);
            await using (FileStream stream = new(path, FileMode.CreateNew, FileAccess.Write))
                await FillAsync(stream, target, session.Console.Time.GetUtcNow(), token);
            await session.TellAsync($"{path} is written.");
            return ExitCode.Done;
        });
        return new Command("debug", "Collects diagnostics for troubleshooting.") { bundle };
    }

    private static async Task FillAsync(FileStream stream, Target target, DateTimeOffset now, CancellationToken cancellationToken)
    {
        using ZipArchive archive = new(stream, ZipArchiveMode.Create);
        string version = typeof(Tool).Assembly.GetName().Version?.ToString(3) ?? "";
        Add("machine.json", new MachineFacts(version, RuntimeInformation.OSDescription, RuntimeInformation.ProcessArchitecture.ToString(),
            Environment.ProcessorCount, RuntimeInformation.FrameworkDescription, now), CliJson.Default.MachineFacts);
        if (target.Stopped is { } stopped)
        {
            Add("inspect.json", await stopped.InspectAsync(cancellationToken), CliJson.Default.StoppedNodeOverview);
            Add("verify.json", await stopped.VerifyAsync(cancellationToken), CliJson.Default.DataVerification);
            return;
        }

        Add("status.json", await target.Node.GetStatusAsync(cancellationToken), CliJson.Default.ClusterOverview);
        Add("ping.json", await target.Node.PingAsync(commits: false, cancellationToken),
            CliJson.Default.IReadOnlyListShardPing);
        Add("settings.json", await target.Node.GetSettingsAsync(cancellationToken), CliJson.Default.IReadOnlyListSettingValue);
        Add("settings-history.json", await target.Node.GetSettingHistoryAsync(name: null, cancellationToken),
            CliJson.Default.IReadOnlyListSettingChange);
        Add("transactions.json", await target.Node.GetTransactionsAsync(cancellationToken),
            CliJson.Default.IReadOnlyListTransactionOverview);

        void Add<T>(string name, T content, JsonTypeInfo<T> type)
        {
            using Stream entry = archive.CreateEntry(name).Open();
            JsonSerializer.Serialize(entry, content, type);
        }
    }
}
