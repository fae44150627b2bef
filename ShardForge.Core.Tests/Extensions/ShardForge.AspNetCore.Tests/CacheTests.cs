using System.Text;
using System.Transactions;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.OutputCaching;
using Microsoft.Extensions.Caching.Hybrid;
using Microsoft.Extensions.Caching.Memory;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using ShardForge.Testing;

namespace ShardForge.Tests.AspNetCore;

/// <summary>Races and failures of the caches, with two copies on a test cluster.</summary>
public sealed class CacheTests
{
    private ShardForgeTestCluster _cluster = null!;
    private ServiceProvider _first = null!, _second = null!;

    private HybridCache First => _first.GetRequiredService<HybridCache>();

    private HybridCache Second => _second.GetRequiredService<HybridCache>();

    [SetUp]
    public async Task StartAsync()
    {
        _cluster = await ShardForgeTestCluster.StartAsync(new ShardForgeTestClusterOptions { OperationTimeout = TimeSpan.FromSeconds(3) });
        (_first, _second) = (Copy(0), Copy(1));

        ServiceProvider Copy(int node) => new ServiceCollection().AddLogging().AddSingleton(_cluster[node]).AddShardForgeOutputCache()
            .AddShardForgeHybridCache().Services.BuildServiceProvider();
    }

    [TearDown]
    public async Task StopAsync()
    {
        await _first.DisposeAsync();
        await _second.DisposeAsync();
        await _cluster.DisposeAsync();
    }

    [Test]
    public async Task A_value_whose_tag_is_removed_during_its_load_is_not_served_again([Values("red", "*")] string tag)
    {
        await First.GetOrCreateAsync("key", async token =>
        {
            await Second.RemoveByTagAsync(tag, token);
            return "old";
        }, tags: ["red"]);

        Assert.That(await GetAsync(Second, "new"), Is.EqualTo("new"));
        await Copies.UntilAsync(async () => await GetAsync(First, "newer") == "new");
    }

    [Test]
    public async Task A_call_after_a_removal_does_not_share_a_load_from_before_it()
    {
        TaskCompletionSource begun = new(), release = new();
        ValueTask<string> early = First.GetOrCreateAsync("key", async _ =>
        {
            begun.SetResult();
            await release.Task;
            return "old";
        });
        await begun.Task;
        await First.RemoveAsync("key");
        Task<string> late = GetAsync(First, "new");
        release.SetResult();
        Assert.That((await early, await late), Is.EqualTo(("old", "new")));
    }

    [Test]
    public async Task What_a_load_returns_after_all_its_callers_have_left_is_not_kept()
    {
        await OpenAsync(First);
        using CancellationTokenSource cancel = new();
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously), returning = new();
        Task leaving = First.GetOrCreateAsync("key", async token =>
        {
            begun.SetResult();
            await Task.Delay(Timeout.Infinite, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            returning.SetResult();
            return "part";
        }, cancellationToken: cancel.Token).AsTask();
        await begun.Task;
        await cancel.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(() => leaving);
        await returning.Task;

        // This round through the cluster lets the abandoned load end.
        await First.RemoveAsync("other");
        Assert.That(await GetAsync(First, "whole"), Is.EqualTo("whole"));
    }

    [Test]
    public async Task Values_in_memory_outlast_the_writes_of_other_keys()
    {
        await OpenAsync(First);
        HybridCacheEntryOptions local = new() { Flags = HybridCacheEntryFlags.DisableDistributedCache };
        int[] all = [.. Enumerable.Range(1, 3_000)];
        foreach (int each in all)
            await First.SetAsync($"key {each}", each, local);

        foreach (int each in all)
            Assert.That(await First.GetOrCreateAsync($"key {each}", static _ => ValueTask.FromResult(0), local), Is.EqualTo(each));
    }

    [Test]
    public async Task Concurrent_callers_share_one_load_but_no_mutable_instance()
    {
        int loads = 0;
        List<int>[] values = await Task.WhenAll(Enumerable.Range(0, 20).Select(_ =>
            First.GetOrCreateAsync("key", _ => ValueTask.FromResult<List<int>>([Interlocked.Increment(ref loads)])).AsTask()));
        Assert.That(values.Select(static value => value.Single()), Is.All.EqualTo(1));
        Assert.That(values.Distinct().Count(), Is.EqualTo(20));
    }

    [Test]
    public async Task A_load_outlives_its_first_caller_and_that_transaction()
    {
        await OpenAsync(First);
        using CancellationTokenSource cancel = new();
        TaskCompletionSource begun = new(TaskCreationOptions.RunContinuationsAsynchronously), release = new();
        Task first = LeadAsync();
        await begun.Task;
        Task<string> second = GetAsync(First, "own");
        await cancel.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(() => first);
        release.SetResult();
        Assert.That(await second, Is.EqualTo("shared"));

        async Task LeadAsync()
        {
            using TransactionScope scope = new(TransactionScopeAsyncFlowOption.Enabled);
            await First.GetOrCreateAsync("key", async token =>
            {
                bool isEnlisted = Transaction.Current is not null;
                begun.SetResult();
                await release.Task.WaitAsync(token);
                return await _cluster[0].GetStringAsync("missing", token) ?? (isEnlisted ? "enlisted" : "shared");
            }, cancellationToken: cancel.Token);
        }
    }

    [Test]
    public async Task A_load_is_cancelled_with_its_last_caller()
    {
        await OpenAsync(First);
        using CancellationTokenSource one = new(), other = new();
        TaskCompletionSource<CancellationToken> begun = new(TaskCreationOptions.RunContinuationsAsynchronously);
        Task[] calls = [CallAsync(one.Token), CallAsync(other.Token)];
        CancellationToken shared = await begun.Task;
        await one.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(() => calls[0]);
        Assert.That(shared.IsCancellationRequested, Is.False);
        await other.CancelAsync();
        await Assert.CatchAsync<OperationCanceledException>(() => calls[1]);
        await Copies.UntilAsync(() => Task.FromResult(shared.IsCancellationRequested));
        Assert.That(await GetAsync(First, "new"), Is.EqualTo("new"));

        // The factory never ends, as if it ignored its token.
        Task CallAsync(CancellationToken cancellationToken) => First.GetOrCreateAsync("key", token =>
        {
            begun.SetResult(token);
            return new ValueTask<string>(new TaskCompletionSource<string>().Task);
        }, cancellationToken: cancellationToken).AsTask();
    }

    [Test]
    public async Task The_exception_of_a_load_reaches_only_the_callers_that_share_it()
    {
        await OpenAsync(First);
        TaskCompletionSource<string> load = new();
        Task<string> first = First.GetOrCreateAsync("key", _ => new ValueTask<string>(load.Task)).AsTask(), second = GetAsync(First, "own");
        load.SetException(new FormatException());
        await Assert.ThrowsAsync<FormatException>(() => first);
        await Assert.ThrowsAsync<FormatException>(() => second);
        Assert.That(await GetAsync(First, "new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task A_value_has_its_local_size_on_every_copy()
    {
        await using ServiceProvider small = new ServiceCollection().AddSingleton(_cluster[2])
            .AddMemoryCache(static options => options.SizeLimit = 2).AddShardForgeHybridCache().Services.BuildServiceProvider();
        await First.SetAsync("key", "a long text", new() { LocalSize = 1 });
        await Copies.UntilAsync(async () => await GetAsync(small.GetRequiredService<HybridCache>(), "loaded") == "a long text"
            && small.GetRequiredService<IMemoryCache>() is MemoryCache { Count: 1 });
    }

    [Test]
    public async Task Null_is_cached_as_null()
    {
        await First.SetAsync<string?>("key", null);
        Assert.That(await GetAsync(Second, "loaded"), Is.Null);
    }

    [Test]
    public async Task A_value_that_is_set_only_in_memory_stays_there()
    {
        await First.SetAsync("key", "local", new() { Flags = HybridCacheEntryFlags.DisableDistributedCache });
        Assert.That(await GetAsync(Second, "loaded"), Is.EqualTo("loaded"));
        Assert.That(await GetAsync(First, "loaded"), Is.EqualTo("local"));
    }

    [Test]
    public async Task A_value_expires_by_the_clock_of_the_application()
    {
        await using ServiceProvider later = new ServiceCollection().AddLogging().AddSingleton(_cluster[2])
            .AddSingleton<TimeProvider>(new HourAhead()).AddShardForgeHybridCache().Services.BuildServiceProvider();
        await First.SetAsync("key", "old");
        Assert.That(await GetAsync(later.GetRequiredService<HybridCache>(), "loaded"), Is.EqualTo("loaded"));
    }

    [Test]
    public async Task A_removal_holds_although_its_transaction_scope_fails()
    {
        await First.SetAsync("key", "old");
        using (new TransactionScope(TransactionScopeAsyncFlowOption.Enabled))
            await Second.RemoveAsync("key");
        Assert.That(await GetAsync(Second, "new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task A_copy_that_is_cut_off_stops_serving_from_memory()
    {
        await First.SetAsync("key", "old");
        _cluster.Isolate(0);
        await Copies.UntilAsync(async () => await GetAsync(First, "loaded") == "loaded");
    }

    [Test]
    public async Task A_copy_that_catches_up_does_not_serve_from_memory()
    {
        using SkipLog log = new();
        _first.GetRequiredService<ILoggerFactory>().AddProvider(log);
        HybridCacheEntryOptions peek = new()
        {
            Flags = HybridCacheEntryFlags.DisableDistributedCache | HybridCacheEntryFlags.DisableUnderlyingData,
        };
        await Copies.UntilAsync(async () =>
        {
            await First.SetAsync("key", "old");
            return await PeekAsync() == "old";
        });
        _cluster.Isolate(0);
        await Copies.UntilAsync(async () => await PeekAsync() is null);

        // The feed logs the unreadable removal in the middle of its backlog.
        TaskCompletionSource<Task<string?>> served = new(TaskCreationOptions.RunContinuationsAsynchronously);
        log.Skipped = () => served.SetResult(PeekAsync());
        await Second.RemoveAsync("other");
        await _cluster[1].WriteAsync(new WriteBatch().Put("aspnetcore/hybrid-cache/tag/bad"u8.ToArray(), new byte[1]));
        await Second.RemoveAsync("key");
        _cluster.Heal();
        Assert.That(await served.Task.Unwrap(), Is.Null);

        await First.SetAsync("key", "new");
        await Copies.UntilAsync(async () => await GetAsync(First, "loaded") == "new" && await PeekAsync() == "new");

        Task<string?> PeekAsync() => First.GetOrCreateAsync("key", static _ => ValueTask.FromResult<string?>(null), peek).AsTask();
    }

    [TestCase("red", "first")]
    [TestCase("blue", "second")]
    public async Task Hosts_share_cached_values_only_if_they_have_the_same_databases(string database, string expected)
    {
        await using Tenant one = new(_cluster[0], "red"), other = new(_cluster[1], database);
        await GetAsync(one.Cache, "first");
        await RequestAsync(one.Services, "first");
        Assert.That(await GetAsync(other.Cache, "second"), Is.EqualTo(expected));
        Assert.That(await RequestAsync(other.Services, "second"), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_worker_removes_a_value_of_a_service_that_has_more_databases()
    {
        await using Tenant service = new(_cluster[0], "red jobs"), worker = new(_cluster[1], "red");
        await service.Cache.SetAsync("key", "old");
        await worker.Cache.RemoveAsync("key");
        await Copies.UntilAsync(async () => await GetAsync(service.Cache, "new") == "new");
    }

    [Test]
    public async Task A_response_whose_tag_is_evicted_while_it_is_rendered_is_not_served([Values] bool looksUp)
    {
        await RequestAsync(_first, "old", EvictAsync, looksUp ? null : new WithoutLookup());
        Assert.That(await RequestAsync(_first, "new"), Is.EqualTo("new"));
        Assert.That(await RequestAsync(_second, "newer"), Is.EqualTo("new"));
    }

    [Test]
    public async Task An_evicted_response_is_not_served_although_a_later_request_was_stored_before_it()
    {
        await RequestAsync(_first, "old", async () =>
        {
            await EvictAsync();
            await SeparatelyAsync(() => RequestAsync(_first, "new"));
        });
        Assert.That(await RequestAsync(_second, "new"), Is.EqualTo("new"));
    }

    [Test]
    public async Task A_response_is_stored_although_its_policy_has_no_lookup()
    {
        await EvictAsync();
        await RequestAsync(_first, "stored", policy: new WithoutLookup());
        Assert.That(await RequestAsync(_second, "rendered"), Is.EqualTo("stored"));
    }

    /// <summary>Waits until the copy uses its memory. From then on, a call has joined its load when it returns its task.</summary>
    private static Task OpenAsync(HybridCache cache) => Copies.UntilAsync(async () =>
    {
        HybridCacheEntryOptions local = new() { Flags = HybridCacheEntryFlags.DisableDistributedCache };
        await cache.SetAsync("open", true, local);
        return await cache.GetOrCreateAsync("open", static _ => ValueTask.FromResult(false), local);
    });

    private static Task SeparatelyAsync(Func<Task> request)
    {
        using (ExecutionContext.SuppressFlow())
            return Task.Run(request);
    }

    // Each request has its own middleware, so it waits for no other, as if locking were off.
    private static async Task<string> RequestAsync(
        IServiceProvider copy, string rendered, Func<Task>? meanwhile = null, IOutputCachePolicy? policy = null)
    {
        ApplicationBuilder app = new(copy);
        app.UseOutputCache().Run(async http =>
        {
            await (meanwhile?.Invoke() ?? Task.CompletedTask);
            await http.Response.WriteAsync(rendered);
        });
        using MemoryStream body = new();
        DefaultHttpContext request = new() { RequestServices = copy, Request = { Method = "GET" }, Response = { Body = body } };
        request.SetEndpoint(new Endpoint(null, new((object?)policy ?? new OutputCacheAttribute { Tags = ["red"] }), "page"));
        copy.GetRequiredService<IHttpContextAccessor>().HttpContext = request;
        await app.Build()(request);
        return Encoding.UTF8.GetString(body.ToArray());
    }

    private Task EvictAsync() => _second.GetRequiredService<IOutputCacheStore>().EvictByTagAsync("red", CancellationToken.None).AsTask();

    private static Task<string> GetAsync(HybridCache cache, string loaded) =>
        cache.GetOrCreateAsync("key", _ => ValueTask.FromResult(loaded)).AsTask();

    private sealed class SkipLog : ILoggerProvider, ILogger
    {
        public Action? Skipped { get; set; }

        public ILogger CreateLogger(string categoryName) => this;

        public bool IsEnabled(LogLevel logLevel) => true;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (eventId.Id == 13002)
                Skipped?.Invoke();
        }

        public void Dispose() => Skipped = null;
    }

    private sealed class WithoutLookup : IOutputCachePolicy
    {
        public ValueTask CacheRequestAsync(OutputCacheContext context, CancellationToken cancellation)
        {
            (context.EnableOutputCaching, context.AllowCacheStorage, context.CacheVaryByRules.QueryKeys) = (true, true, "*");
            context.Tags.Add("red");
            return ValueTask.CompletedTask;
        }

        public ValueTask ServeFromCacheAsync(OutputCacheContext context, CancellationToken cancellation) => ValueTask.CompletedTask;

        public ValueTask ServeResponseAsync(OutputCacheContext context, CancellationToken cancellation) => ValueTask.CompletedTask;
    }

    private sealed class HourAhead : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddHours(1);
    }
}
