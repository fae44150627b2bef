using System.CommandLine;
using System.Globalization;
using Microsoft.Extensions.Configuration;
using ShardForge.Admin;
using ShardForge.Backup;
using ShardForge.Hosting;

namespace ShardForge.Cli;

/// <summary>One invocation of a command: its parsed arguments, its output and its error handling.</summary>
internal sealed class Session(ParseResult parsed, ToolConsole console, CommonOptions options)
{
    private CancellationToken _interrupted;
    private StoreAddress? _coldAddress;

    public ToolConsole Console => console;

    public ToolOutput Output { get; } = new(console, parsed.GetValue(options.Json), parsed.GetValue(options.Table));

    public T? Get<T>(Option<T> option) => parsed.GetValue(option);

    public T Get<T>(Argument<T> argument) => parsed.GetRequiredValue(argument);

    /// <summary>Returns the value of an optional argument.</summary>
    public T? Find<T>(Argument<T?> argument) => parsed.GetValue(argument);

    /// <summary>The value of <c>--data</c>, or null for a remote node.</summary>
    public string? DataDirectory => parsed.GetValue(options.Data);

    /// <summary>The store that <c>--cold-store</c> names, or null. It is opened at first use, and closed when the command ends.</summary>
    public IObjectStore? ColdStore => field ??= _coldAddress?.OpenExisting();

    /// <summary>
    /// The key of stopped nodes. It comes from the variables that <c>serve</c> reads, because all users can see arguments.
    /// </summary>
    public static EncryptionOptions? FindEncryption()
    {
        const string Section = ShardForgeConfigurationExtensions.DefaultSection, Key = $"{Section}:{nameof(ShardForgeConfig.Encryption)}";
        IConfigurationSection given = new ConfigurationBuilder().AddEnvironmentVariables().Build().GetSection(Key);
        if (given.AsEnumerable().FirstOrDefault(static each => each.Value is "").Key is { } empty)
        {
            throw new UsageException($"The variable {empty.Replace(":", "__", StringComparison.Ordinal)} is set, and is empty. Nothing was "
                + "done. Give it the passphrase, or unset it for a node that is not encrypted.");
        }

        return !given.Exists() ? null
            : new ConfigurationBuilder().AddInMemoryCollection(given.AsEnumerable()).Build().GetShardForgeConfig().Encryption;
    }

    /// <summary>Opens the directory of a stopped node. The caller disposes it.</summary>
    public async Task<StoppedNode> OpenStoppedAsync(string directory, CancellationToken cancellationToken)
    {
        IObjectStore? store = ColdStore;
        StoppedNode node = await StoppedNode.OpenAsync(directory, FindEncryption(), console.Time, cancellationToken);
        node.ColdStore = store;
        return node;
    }

    /// <summary>Opens the node or directory that the options name. The caller disposes it.</summary>
    public Task<Target> OpenTargetAsync(CancellationToken cancellationToken) => Target.OpenAsync(this, options, cancellationToken);

    /// <summary>Writes a message for the user to standard error.</summary>
    public async Task TellAsync(FormattableString message)
    {
        // Flush the results first, to keep the order when both streams go to one terminal.
        await console.Output.FlushAsync(CancellationToken.None);
        await console.Error.WriteLineAsync(message.ToString(CultureInfo.InvariantCulture), CancellationToken.None);
    }

    /// <summary>Prints why the command failed. A stack trace is printed only for exceptions that indicate a bug.</summary>
    public async Task TellFailureAsync(Exception error)
    {
        string why = error switch
        {
            OperationCanceledException =>
                (_interrupted.IsCancellationRequested ? "it was interrupted." : "it was not done in the time of --timeout.")
                + " The operation may still complete.",
            NullReferenceException or IndexOutOfRangeException or InvalidCastException or KeyNotFoundException => error.ToString(),
            _ => error.Message,
        };
        await console.TryFlushAsync();
        await console.Error.WriteLineAsync($"shardforge: {why}", CancellationToken.None);
    }

    public async Task<int> RunAsync(Func<Session, CancellationToken, Task<int>> run, CancellationToken cancellationToken)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        _interrupted = cancellationToken;
        try
        {
            if (parsed.GetValue(options.Timeout) is { } seconds)
                limit.CancelAfter(TimeSpan.FromSeconds(seconds));
            using StoreAddress? cold = parsed.GetValue(options.ColdStore) is { } address ? new(StoreAddress.Check(address)) : null;
            _coldAddress = cold;
            int code = await run(this, limit.Token);
            await console.Output.FlushAsync(CancellationToken.None);
            return code;
        }
        catch (Exception error)
        {
            await TellFailureAsync(error);
            return error is UsageException ? ExitCode.Usage : ExitCode.Failed;
        }
    }
}
