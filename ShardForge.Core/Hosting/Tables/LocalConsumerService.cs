using Microsoft.Extensions.DependencyInjection;
using ShardForge.Node.Services;
using ShardForge.Sql;

namespace ShardForge.Hosting.Tables;

/// <summary>What the application has said about a consumer. <paramref name="Resolve"/> also tells whether the caller disposes it.</summary>
internal sealed record ConsumerRegistration(
    string Name, string Table, TableConsumerOptions Options, Func<IServiceProvider, (ITableConsumer Consumer, bool IsOwned)> Resolve);

/// <summary>Runs a consumer on this copy. Its position is in memory, so it continues where it has failed.</summary>
internal sealed class LocalConsumerService(IServiceProvider provider, ConsumerRegistration registration)
    : TableFollower(provider, registration.Name, isElected: false, registration.Table, registration.Options.Database)
{
    private TablePosition? _handled;

    protected override int BatchSize => registration.Options.BatchSize;

    protected override Task RunAsync(ServiceEntry entry, CancellationToken ended) => FollowAsync(_handled, entry, ended);

    protected override async Task HandleAsync(TableChangeSet set, ServiceEntry entry, CancellationToken ended)
    {
        if (!set.IsProgress)
        {
            await set.Version.Database.RequireNameAsync(ended).ConfigureAwait(false);

            // A reset that fails may have discarded the consumer's state, so the next run begins with one.
            _handled = set.IsReset ? TablePosition.Of(set) with { Position = FeedPosition.Now } : _handled;
            await ConsumeAsync(set, ended).ConfigureAwait(false);
            entry.NoteProgress();
        }

        _handled = TablePosition.Of(set);
    }

    private async Task ConsumeAsync(TableChangeSet set, CancellationToken ended)
    {
        AsyncServiceScope scope = Provider.CreateAsyncScope();
        await using (scope.ConfigureAwait(false))
        {
            (ITableConsumer consumer, bool isOwned) = registration.Resolve(scope.ServiceProvider);
            try
            {
                await consumer.ConsumeAsync(set, ended).ConfigureAwait(false);
            }
            finally
            {
                await DisposeOfAsync(isOwned ? consumer : null).ConfigureAwait(false);
            }
        }
    }
}
