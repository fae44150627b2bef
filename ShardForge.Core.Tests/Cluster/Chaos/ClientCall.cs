using System.Diagnostics;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>One call by a chaos client: its node, its unique name and its source of randomness.</summary>
internal sealed class ClientCall(ChaosRun run, ShardForgeCluster node, string name, Random random)
{
    /// <summary>How often a client tries to resolve an unknown outcome before it records the outcome as unknown.</summary>
    private const int AskedMax = 3;
    private static readonly TimeSpan s_pauseMax = TimeSpan.FromMilliseconds(400);

    public ShardForgeCluster Node => node;

    /// <summary>A name that is unique within the run.</summary>
    public string Name => name;

    public Random Random => random;

    /// <summary>Runs the attempt and returns its outcome. An exception that no client should ever see is rethrown.</summary>
    public async Task<Outcome> AttemptAsync(Func<Task> attempt)
    {
        long begun = Stopwatch.GetTimestamp();
        Exception? told = null;
        try
        {
            await attempt();
            run.CountDone();
            return Outcome.Done;
        }
        catch (OutcomeUnknownException error)
        {
            told = error;
            return await AskAsync(error);
        }
        catch (Exception error) when (error is ShardForgeException { IsTransient: true } or TransactionTimeoutException or ObjectDisposedException)
        {
            told = error;
            run.CountNotDone();
            return Outcome.NotDone;
        }
        finally
        {
            run.Note(this, Stopwatch.GetElapsedTime(begun), told);
        }
    }

    /// <summary>Waits for the next fault or for a short time, so that the fault hits an open transaction.</summary>
    public async Task PauseAsync()
    {
        using CancellationTokenSource limit = new(s_pauseMax);
        await run.NextFault.WaitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task<Outcome> AskAsync(OutcomeUnknownException unknown)
    {
        for (int i = 0; i < AskedMax; i++)
        {
            try
            {
                bool happened = await unknown.ResolveAsync();
                run.CountResolved();
                return happened ? Outcome.Done : Outcome.NotDone;
            }
            catch (ShardUnavailableException)
            {
                // The write's shard is unreachable from this node at the moment.
            }
            catch (Exception error) when (error is ObjectDisposedException or OutcomeUnknownException)
            {
                break;
            }
        }

        run.CountUnknown();
        return Outcome.Unknown;
    }
}
