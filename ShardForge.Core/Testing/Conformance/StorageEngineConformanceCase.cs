using ShardForge.Storage;

namespace ShardForge.Testing;

/// <summary>One test of the <see cref="IStorageEngine"/> contract.</summary>
public sealed class StorageEngineConformanceCase
{
    // This is far longer than any case needs, and only turns a hang into a failure.
    private static readonly TimeSpan s_timeMax = TimeSpan.FromMinutes(3);

    private readonly Func<ConformanceRun, Task> _body;

    internal StorageEngineConformanceCase(string name, bool requiresDirectory, Func<ConformanceRun, Task> body)
    {
        Name = name;
        RequiresDirectory = requiresDirectory;
        _body = body;
    }

    /// <summary>The behaviour that the case tests, as a sentence.</summary>
    public string Name { get; }

    /// <summary>Whether the case reopens an engine on its stored data, and so cannot run in memory.</summary>
    public bool RequiresDirectory { get; }

    /// <summary>Runs the case.</summary>
    /// <param name="factory">Opens the engine under test.</param>
    /// <param name="directory">An empty or nonexistent directory on the real file system, or null to run in memory.</param>
    /// <param name="seed">The seed of the random operations.</param>
    /// <param name="cancellationToken">Cancels the run.</param>
    /// <exception cref="ConformanceException">The engine violates the contract.</exception>
    public async Task RunAsync(
        IStorageEngineFactory factory, string? directory, int seed = 1, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(factory);
        if (RequiresDirectory && directory is null)
            throw new ArgumentException($"'{Name}' needs a directory.", nameof(directory));
        ConformanceRun run = new(Name, factory, directory, seed, cancellationToken);
        try
        {
            await _body(run).WaitAsync(s_timeMax, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error) when (error is not ConformanceException && !cancellationToken.IsCancellationRequested)
        {
            throw new ConformanceException(Name, seed, $"unexpected {error.GetType().Name}: {error.Message}", error);
        }
        finally
        {
            await run.CloseAllAsync().ConfigureAwait(false);
        }
    }

    /// <inheritdoc/>
    public override string ToString() => Name;
}
