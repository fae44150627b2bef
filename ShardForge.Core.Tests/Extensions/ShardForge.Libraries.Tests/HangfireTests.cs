using Hangfire;
using Hangfire.PostgreSql;
using Hangfire.PostgreSql.Factories;
using Hangfire.Storage;

namespace ShardForge.Tests.Libraries;

public sealed class HangfireTests
{
    private const int Jobs = 30;

    [Test]
    public async Task Every_job_runs_once_although_a_server_is_lost_with_its_jobs()
    {
        await using Deployment deployment = await Deployment.StartAsync();
        Worker[] workers = Worker.CreateAll();
        PostgreSqlStorageOptions options = new()
        {
            QueuePollInterval = TimeSpan.FromMilliseconds(500),
            EnableLongPolling = true,
            UseSlidingInvisibilityTimeout = true,
            InvisibilityTimeout = TimeSpan.FromSeconds(30),
            DistributedLockTimeout = TimeSpan.FromSeconds(30),
        };
        PostgreSqlStorage[] storages = [.. Enumerable.Range(0, Deployment.Count)
            .Select(replica => new PostgreSqlStorage(new NpgsqlConnectionFactory(deployment[replica], options), options))];
        for (int job = 0; job < Jobs; job += 3)
        {
            BackgroundJobClient client = new(storages[job / 3 % Deployment.Count]);
            (int first, int next, int later) = (job, job + 1, job + 2);
            string id = client.Enqueue<Worker>(worker => worker.RunAsync(first, CancellationToken.None));
            client.ContinueJobWith<Worker>(id, worker => worker.RunAsync(next, CancellationToken.None));
            client.Schedule<Worker>(worker => worker.RunAsync(later, CancellationToken.None), TimeSpan.FromSeconds(1));
        }

        new RecurringJobManager(storages[1])
            .AddOrUpdate<Worker>("never", worker => worker.RunAsync(-1, CancellationToken.None), Cron.Never());
        BackgroundJobServer[] servers = [.. storages.Select((storage, replica) => new BackgroundJobServer(new BackgroundJobServerOptions
        {
            ServerName = $"replica{replica}",
            WorkerCount = 2,
            SchedulePollingInterval = TimeSpan.FromSeconds(1),
            ShutdownTimeout = TimeSpan.FromSeconds(1),
            Activator = new WorkerActivator(workers[replica]),
        }, storage))];
        try
        {
            await workers[0].LoseNodeAndFinishAsync(deployment, Jobs);
            IMonitoringApi dashboard = storages[2].GetMonitoringApi();
            await deployment.UntilAsync("all jobs have succeeded", () => Task.FromResult(dashboard.SucceededListCount() == Jobs));

            workers[0].AssertEachDoneOnce(Jobs);
            Assert.That(dashboard.GetStatistics().Recurring, Is.EqualTo(1));
            Assert.That(dashboard.JobDetails(dashboard.SucceededJobs(0, 5)[0].Key).History[0].StateName, Is.EqualTo("Succeeded"));
            Assert.That(dashboard.HourlySucceededJobs(), Is.Not.Empty);
            Assert.That(dashboard.Queues().Sum(static queue => queue.Length), Is.Zero);
            Assert.That(dashboard.Servers(), Is.Not.Empty);
        }
        finally
        {
            Array.ForEach(servers, static server => server.SendStop());
            Array.ForEach(servers, static server => server.Dispose());
        }
    }

    private sealed class WorkerActivator(Worker worker) : JobActivator
    {
        public override object ActivateJob(Type jobType) => worker;
    }
}
