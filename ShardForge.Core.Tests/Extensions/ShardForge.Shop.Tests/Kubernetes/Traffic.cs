using System.Collections.Concurrent;
using System.Net.Http.Json;

namespace ShardForge.Tests.Shop.Kubernetes;

/// <summary>Places orders through the service <c>shop-http</c>, without retries, and records which were acknowledged.</summary>
internal sealed class Traffic : IAsyncDisposable
{
    private readonly HttpClient _http = new(new SocketsHttpHandler { UseProxy = false, PooledConnectionLifetime = TimeSpan.Zero });
    private readonly ConcurrentQueue<Guid> _acknowledged = [];
    private readonly Kubelet _kubelet;
    private readonly Task _ordering;
    private volatile bool _isOver, _mayFail;

    public Traffic(Kubelet kubelet)
    {
        _kubelet = kubelet;
        _ordering = OrderAsync();
    }

    /// <summary>The requests that failed outside <see cref="WithFailuresAsync"/>.</summary>
    public ConcurrentQueue<string> Failures { get; } = [];

    /// <summary>Waits until ten more orders were acknowledged.</summary>
    public Task ProceedAsync()
    {
        int target = _acknowledged.Count + 10;
        return Pod.UntilAsync(() => Task.FromResult(_acknowledged.Count >= target));
    }

    /// <summary>Does something that may fail requests, such as a kill, and waits until orders are placed again.</summary>
    public async Task WithFailuresAsync(Func<Task> outage)
    {
        _mayFail = true;
        await outage();
        await ProceedAsync();
        _mayFail = false;
    }

    /// <summary>Checks that every ready pod has all acknowledged orders.</summary>
    public async Task VerifyAsync()
    {
        await ProceedAsync();
        Guid[] acknowledged = [.. _acknowledged];
        Assert.That(_kubelet.Endpoints, Is.Not.Empty);
        foreach (Uri endpoint in _kubelet.Endpoints)
        {
            Order[] stored = (await _http.GetFromJsonAsync<Order[]>(new Uri(endpoint, "/orders")))!;
            Assert.That(acknowledged.Except(stored.Select(static order => order.Id)), Is.Empty, $"acknowledged, and missing at {endpoint}");
        }

        TestContext.Out.WriteLine($"{acknowledged.Length} orders so far");
    }

    /// <summary>Waits until every ready pod calls the cluster healthy, and not just degraded.</summary>
    public Task UntilHealthyAsync() => Pod.UntilAsync(async () =>
    {
        try
        {
            return await Task.WhenAll(_kubelet.Endpoints.Select(endpoint => _http.GetStringAsync(new Uri(endpoint, "/ready"))))
                is [_, ..] answers && Array.TrueForAll(answers, static answer => answer == "Healthy");
        }
        catch (HttpRequestException)
        {
            return false;
        }
    });

    public async ValueTask DisposeAsync()
    {
        _isOver = true;
        await _ordering;
        _http.Dispose();
    }

    private async Task OrderAsync()
    {
        using PeriodicTimer pace = new(TimeSpan.FromMilliseconds(250));
        for (int number = 0; await pace.WaitForNextTickAsync() && !_isOver; number++)
        {
            Uri? endpoint = _kubelet.Endpoints is { Count: > 0 } ready ? ready[number % ready.Count] : null;
            try
            {
                using HttpResponseMessage response = await _http.PostAsync(
                    new Uri(endpoint ?? throw new HttpRequestException("No pod is ready."), "/orders/tea"), content: null);
                _acknowledged.Enqueue(await response.EnsureSuccessStatusCode().Content.ReadFromJsonAsync<Guid>());
            }
            catch (Exception error) when (error is HttpRequestException or OperationCanceledException)
            {
                _kubelet.Write("traffic", $"== {endpoint}: {error.Message}");
                if (!_mayFail)
                    Failures.Enqueue($"{DateTime.UtcNow:HH:mm:ss.f} {endpoint}: {error.Message}");
            }
        }
    }

    private sealed record Order(Guid Id);
}
