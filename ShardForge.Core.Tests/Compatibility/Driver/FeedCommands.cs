using System.Globalization;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using ShardForge.Follow;
using ShardForge.Hosting;
using ShardForge.Sql;

namespace ShardForge.Tests.Compatibility;

/// <summary>The commands of a <see cref="NodeSession"/> that follow the changes of tables.</summary>
/// <remarks><code>
/// consume                           hosts a TotalConsumer until the node is closed   -> true
/// position                                                                           -> the feed's position, in hexadecimal digits
/// changes {position} {count}        reads the feed of the table payment              -> its next changes
/// follow {step} {source} {target}   runs a step of a move between two databases      -> see <see cref="FollowAsync"/>
/// </code></remarks>
internal sealed class FeedCommands(ShardForgeCluster node) : IAsyncDisposable
{
    private IHost? _host;
    private Task _following = Task.CompletedTask;

    public async Task<object> AnswerAsync(string[] words) => words switch
    {
        ["consume"] => await ConsumeAsync(),
        ["position"] => Convert.ToHexString((await node.GetFeedPositionAsync()).ToBytes()),
        ["changes", var position, var count] => await ReadChangesAsync(FeedPosition.Parse(Convert.FromHexString(position)))
            .Take(int.Parse(count, CultureInfo.InvariantCulture)).ToArrayAsync(),
        ["follow", var step, var source, var target] => await FollowAsync(step, new Follower(new() { Source = source, Target = target })),
        _ => throw new ArgumentException($"'{string.Join(' ', words)}' is not a command."),
    };

    public async ValueTask DisposeAsync()
    {
        if (_host is null)
            return;
        await _host.StopAsync();
        _host.Dispose();
    }

    private async Task<bool> ConsumeAsync()
    {
        HostApplicationBuilder builder = Host.CreateEmptyApplicationBuilder(new());
        builder.Services.AddSingleton(node).AddShardForgeLeaderTableConsumer<TotalConsumer>("payment", name: "total");
        _host = builder.Build();
        await _host.StartAsync();
        return true;
    }

    private async IAsyncEnumerable<string> ReadChangesAsync(FeedPosition from)
    {
        await foreach (TableChangeSet set in node.Sql.WatchTableAsync("payment", from))
        {
            if (set.IsReset)
                yield return "reset";
            foreach (TableRowChange change in set.Changes)
                yield return $"{change.Kind} {change.Row["id"]}: {change.Old?["amount"]}>{change.New?["amount"]}";
        }
    }

    /// <returns>The phase and the number of copied tables after the step. A comparison returns the tables that differ.</returns>
    private async Task<string> FollowAsync(string step, Follower follower)
    {
        if (_following.IsFaulted)
            await _following;
        if (step == "compare")
            return string.Join(' ', (await follower.CompareAsync()).Where(static table => !table.IsEqual));
        if (step == "start")
            _following = follower.RunAsync();
        await (step switch
        {
            "start" or "status" => Task.CompletedTask,
            "once" => follower.CatchUpAsync(),
            "finish" => follower.FinishAsync(),
            "reverse" => follower.FinishAsync(new FinishOptions { Reverse = true }),
            _ => throw new ArgumentException($"'{step}' is not a step of a move."),
        });
        FollowStatus status = await follower.GetStatusAsync();
        return FormattableString.Invariant($"{status.Phase} {status.TablesCopied}");
    }
}
