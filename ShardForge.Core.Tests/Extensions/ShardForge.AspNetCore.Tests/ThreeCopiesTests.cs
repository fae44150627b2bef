using System.Collections.Concurrent;
using Microsoft.AspNetCore.SignalR.Client;
using ShardForge.Samples;

namespace ShardForge.Tests.AspNetCore;

/// <summary>What the copies of a site share, on three processes. A copy that one test kills is started again for the next.</summary>
public sealed class ThreeCopiesTests
{
    private readonly List<HubConnection> _hubs = [];
    private Copies _copies = null!;

    [OneTimeSetUp]
    public void Create() => _copies = new Copies();

    [OneTimeTearDown]
    public void Stop() => _copies.Dispose();

    [SetUp]
    public Task StartAsync() => _copies.StartAsync();

    [TearDown]
    public async Task DisconnectAsync()
    {
        foreach (HubConnection hub in _hubs)
            await hub.DisposeAsync();
        _hubs.Clear();
    }

    [Test]
    public async Task A_login_survives_the_kill_of_its_copy()
    {
        using HttpResponseMessage login = await _copies.Http.GetAsync(_copies.UrlOf(0, "/login"));
        _copies.Kill(0);
        foreach (int copy in new[] { 1, 2 })
        {
            using HttpRequestMessage request = new(HttpMethod.Get, _copies.UrlOf(copy, "/me"));
            request.Headers.Add("Cookie", login.Headers.GetValues("Set-Cookie").Single().Split(';')[0]);
            using HttpResponseMessage answer = await _copies.Http.SendAsync(request);
            Assert.That(await answer.Content.ReadAsStringAsync(), Is.EqualTo("ada"));
        }
    }

    [Test]
    public async Task A_cached_response_outlives_its_copy_until_another_evicts_its_tag()
    {
        string tea = await CachedPageAsync(1, "tea"), milk = await CachedPageAsync(1, "milk");
        _copies.Kill(1);
        Assert.That(await _copies.GetAsync(2, "/page/tea"), Is.EqualTo(tea));
        await _copies.GetAsync(0, "/evict/tea");
        Assert.That(await _copies.GetAsync(2, "/page/tea"), Is.Not.EqualTo(tea));
        Assert.That(await _copies.GetAsync(2, "/page/milk"), Is.EqualTo(milk));

        // A response is stored after its client has it.
        async Task<string> CachedPageAsync(int copy, string tag)
        {
            string page = "";
            await Copies.UntilAsync(async () => page == (page = await _copies.GetAsync(copy, $"/page/{tag}")));
            return page;
        }
    }

    [Test]
    public async Task Changes_of_a_hybrid_cache_reach_the_memory_of_another_copy_after_a_kill()
    {
        string[] paths = ["/value/a/red", "/value/b/blue", "/value/c/blue", "/value/d/blue"];
        string[] first = await Task.WhenAll(paths.Select(path => _copies.GetAsync(2, path)));
        Assert.That(await Task.WhenAll(paths.Select(path => _copies.GetAsync(1, path))), Is.EqualTo(first));
        _copies.Kill(2);

        await _copies.GetAsync(0, "/remove-tag/red");
        await _copies.GetAsync(0, "/remove/b");
        await _copies.GetAsync(0, "/set/c/new");

        await Copies.UntilAsync(async () => await _copies.GetAsync(1, paths[2]) == "new");
        Assert.That(await _copies.GetAsync(1, paths[0]), Is.Not.EqualTo(first[0]));
        Assert.That(await _copies.GetAsync(1, paths[1]), Is.Not.EqualTo(first[1]));
        Assert.That(await _copies.GetAsync(1, paths[3]), Is.EqualTo(first[3]));
    }

    [Test]
    public async Task Messages_reach_only_their_recipients_on_other_copies()
    {
        Client sender = await ConnectAsync(0, "eve"), ada = await ConnectAsync(1, "ada"), bob = await ConnectAsync(2, "bob");
        await sender.Hub.InvokeAsync("Join", ada.Id, "room");
        await sender.Hub.InvokeAsync("Join", sender.Id, "room");
        await sender.SendAsync("group", "room", "group");
        await sender.SendAsync("others in group", "room", "others in group");
        await sender.Hub.InvokeAsync("Leave", ada.Id, "room");
        await sender.SendAsync("group", "room", "after leaving");
        await sender.SendAsync("user", "bob", "user");
        await sender.SendAsync("connection", ada.Id, "connection");
        await sender.SendAsync("others", "", "others");
        await sender.SendAsync("all", "", "end");

        Assert.That(await sender.UntilAsync("end"), Is.EqualTo(["group", "after leaving", "end"]));
        Assert.That(await ada.UntilAsync("end"), Is.EqualTo(["group", "others in group", "connection", "others", "end"]));
        Assert.That(await bob.UntilAsync("end"), Is.EqualTo(["user", "others", "end"]));
    }

    [Test]
    public async Task A_message_of_a_megabyte_arrives_whole()
    {
        Client sender = await ConnectAsync(0), listener = await ConnectAsync(1);
        string text = string.Join('\n', Enumerable.Range(0, 160_000));
        await sender.SendAsync("all", "", text);
        Assert.That(await listener.UntilAsync(text), Has.Length.EqualTo(1));
    }

    [Test]
    public async Task Messages_that_are_not_awaited_keep_their_order()
    {
        Client sender = await ConnectAsync(0), listener = await ConnectAsync(1);
        await sender.Hub.InvokeAsync("SendAtOnce", 2_000);
        Assert.That(await listener.UntilAsync("1999"), Is.EqualTo(Enumerable.Range(0, 2_000).Select(static each => $"{each}")));
    }

    [Test]
    public async Task Clients_of_the_other_copies_get_each_message_once_across_a_kill([Range(0, 2)] int killed)
    {
        Client sender = await ConnectAsync((killed + 1) % 3), listener = await ConnectAsync((killed + 2) % 3);
        string[] texts = [.. Enumerable.Range(0, 60).Select(static each => $"{each}")];
        foreach (string text in texts)
        {
            Task sending = sender.SendAsync("all", "", text);
            if (text == "20")
                _copies.Kill(killed);
            await sending;
        }

        Assert.That(await listener.UntilAsync(texts[^1]), Is.EqualTo(texts));
    }

    [Test]
    public async Task A_client_returns_its_result_or_its_error([Values(0, 1)] int copy)
    {
        Client asker = await ConnectAsync(0), asked = await ConnectAsync(copy);
        asked.Hub.On("double", static (int number) => number > 0 ? 2 * number : throw new InvalidOperationException("Too small."));
        Assert.That(await asker.Hub.InvokeAsync<string>("Ask", asked.Id, 21), Is.EqualTo("42"));
        Assert.That(await asker.Hub.InvokeAsync<string>("Ask", asked.Id, 0), Is.EqualTo("HubException"));
    }

    [Test]
    public async Task A_wait_for_a_result_ends_when_the_copy_of_the_client_is_killed()
    {
        Client asker = await ConnectAsync(0), asked = await ConnectAsync(1);
        asked.Hub.On("double", (int number) =>
        {
            _copies.Kill(1);
            return number;
        });
        Assert.That(await asker.Hub.InvokeAsync<string>("Ask", asked.Id, 1), Is.EqualTo("IOException"));
    }

    private async Task<Client> ConnectAsync(int copy, string user = "")
    {
        HubConnection hub = SharedStateSnippets.Connect(_copies.UrlOf(copy, $"/hub?user={user}"));
        _hubs.Add(hub);
        ConcurrentQueue<string> texts = new();
        hub.On<string>("text", texts.Enqueue);
        await hub.StartAsync();
        return new Client(hub, await hub.InvokeAsync<string>("Id"), texts);
    }

    private sealed record Client(HubConnection Hub, string Id, ConcurrentQueue<string> Texts)
    {
        public Task SendAsync(string kind, string target, string text) => Hub.InvokeAsync("Send", kind, target, text);

        public async Task<string[]> UntilAsync(string last)
        {
            await Copies.UntilAsync(() => Task.FromResult(Texts.Contains(last)));
            return [.. Texts];
        }
    }
}
