using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Quartz;

namespace ShardForge.Tests.Libraries;

public sealed class QuartzTests
{
    private const int Jobs = 24;

    [Test]
    public async Task A_cluster_of_schedulers_recovers_the_jobs_of_a_lost_one_and_fires_each_trigger_once()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        Worker[] workers = Worker.CreateAll();
        IHost[] hosts = [.. workers.Select((worker, replica) => deployment.CreateHost(builder => builder.Services
            .AddSingleton(worker)
            .AddQuartz(quartz => quartz
                .ConfigureScheduler(options => (options.InstanceId, options.IdleWaitTime) = ($"replica{replica}", TimeSpan.FromSeconds(1)))
                .UseDefaultThreadPool(2)
                .UsePersistentStore(store =>
                {
                    store.UsePostgres(deployment[replica]);
                    store.ProvisionSchema();
                    store.ConfigureStore(static options => options.DbRetryInterval = TimeSpan.FromSeconds(1));
                    store.UseClustering(static options =>
                        (options.CheckinInterval, options.CheckinMisfireThreshold) = (TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(25)));
                }))
            .AddQuartzHostedService()))];
        await Task.WhenAll(hosts.Select(static host => host.StartAsync()));

        IScheduler scheduler = await hosts[1].Services.GetRequiredService<ISchedulerFactory>().GetScheduler();
        for (int job = 0; job < Jobs; job++)
        {
            await scheduler.ScheduleJob(
                JobBuilder.Create<NumberedJob>().WithIdentity($"{job}").RequestRecovery().Build(),
                TriggerBuilder.Create().StartNow().Build());
        }

        await workers[0].LoseNodeAndFinishAsync(deployment, Jobs);
        await deployment.UntilAsync("select count(*) from qrtz_triggers", "0");
        workers[0].AssertEachDoneOnce(Jobs);
    }

    public sealed class NumberedJob(Worker worker) : IJob
    {
        public async ValueTask Execute(IJobExecutionContext context, CancellationToken cancellationToken = default) =>
            await worker.RunAsync(int.Parse(context.JobDetail.Key.Name), cancellationToken);
    }
}
