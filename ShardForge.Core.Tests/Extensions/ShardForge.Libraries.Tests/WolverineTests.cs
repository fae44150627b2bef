using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Wolverine;
using Wolverine.Postgresql;

namespace ShardForge.Tests.Libraries;

public sealed class WolverineTests
{
    private const int Messages = 30;

    [Test]
    public async Task Every_message_of_a_durable_queue_is_handled_once_although_a_node_is_lost_with_its_inbox()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        Worker[] workers = Worker.CreateAll();
        IHost[] hosts = [.. workers.Select((worker, replica) => deployment.CreateHost(builder => builder.UseWolverine(options =>
        {
            options.Services.AddSingleton(worker);
            options.ApplicationAssembly = typeof(WolverineTests).Assembly;
            options.UseRuntimeCompilation();
            options.Discovery.DisableConventionalDiscovery().IncludeType(typeof(ParcelHandler));
            options.UsePostgresqlPersistenceAndTransport(deployment[replica], "wolverine", "queues").AutoProvision();
            options.PublishMessage<Parcel>().ToPostgresqlQueue("parcels");
            options.ListenToPostgresqlQueue("parcels").MaximumMessagesToReceive(3).UseDurableInbox();
            options.DefaultExecutionTimeout = TimeSpan.FromMinutes(10);
            options.Durability.StaleNodeTimeout = TimeSpan.FromSeconds(25);
            options.Durability.HealthCheckPollingTime = options.Durability.CheckAssignmentPeriod = TimeSpan.FromSeconds(2);
            options.Durability.OrphanedMessageSweepPollingTime = options.Durability.NodeReassignmentPollingTime = TimeSpan.FromSeconds(2);
            options.Durability.ScheduledJobPollingTime = TimeSpan.FromSeconds(1);
        })))];

        // The first one to start becomes the leader, and is the one that is lost.
        await hosts[0].StartAsync();
        IMessageBus bus = hosts[0].MessageBus();
        for (int number = 0; number < 3; number++)
            await bus.SendAsync(new Parcel(number));
        await deployment.UntilAsync("select count(*) from wolverine.wolverine_incoming_envelopes where message_type like '%Parcel'", "3");
        await Task.WhenAll(hosts[1].StartAsync(), hosts[2].StartAsync());
        for (int number = 3; number < Messages; number++)
        {
            bus = hosts[number % Deployment.Count].MessageBus();
            await (number % 4 == 0 ? bus.ScheduleAsync(new Parcel(number), TimeSpan.FromSeconds(1)) : bus.SendAsync(new Parcel(number)));
        }

        await workers[0].LoseNodeAndFinishAsync(deployment, Messages);
        await deployment.UntilAsync(
            "select count(*) from wolverine.wolverine_incoming_envelopes where message_type like '%Parcel' and status <> 'Handled'", "0");
        workers[0].AssertEachDoneOnce(Messages);
        Assert.That(await deployment.QueryAsync("select count(*) from wolverine.wolverine_dead_letters"), Is.EqualTo("0"));
    }
}

public sealed record Parcel(int Number);

public static class ParcelHandler
{
    public static Task HandleAsync(Parcel parcel, Worker worker, CancellationToken cancellationToken) =>
        worker.RunAsync(parcel.Number, cancellationToken);
}
