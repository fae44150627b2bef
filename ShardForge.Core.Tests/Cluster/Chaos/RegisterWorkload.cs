using System.Collections.Concurrent;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// Runs gets of several kinds, puts, deletes and compare-and-sets on single keys, and checks that each key is linearizable.
/// </summary>
internal sealed class RegisterWorkload : IWorkload
{
    private const int Keys = 8;
    private readonly RegisterHistory _history = new();
    private readonly WrittenValues _written = new();
    private readonly ConcurrentDictionary<string, string> _keys = new(StringComparer.Ordinal);

    public string Prefix => "register";

    public string Describe() => $"{_history.Count} on registers";

    public Task PrepareAsync(ShardForgeCluster node) => Task.CompletedTask;

    public Task CallAsync(ClientCall call) => call.Random.Next(10) switch
    {
        < 3 => GetAsync(call),
        3 => GetManyAsync(call),
        < 7 => PutAsync(call),
        _ => CompareAndSetAsync(call),
    };

    public async Task CheckAsync(ShardForgeCluster node)
    {
        for (int i = 0; i < Keys; i++)
        {
            long start = _history.Now();
            _history.Get(KeyOf(i), Text(await node.GetAsync(Bytes(KeyOf(i)))), start);
        }

        _history.AssertLinearizable();
    }

    public void OnCommitted(IReadOnlyList<(string Key, byte[]? Value)> changes)
    {
        foreach ((string key, byte[]? value) in changes)
        {
            if (value is not null)
                _written.OnCommitted(key, Text(value)!);
        }
    }

    public void CheckFeed() => _written.Check(value => [_keys[value]]);

    private static string KeyOf(int number) => $"register{number}";

    private async Task GetAsync(ClientCall call)
    {
        string key = KeyOf(call.Random.Next(Keys));
        string? seen = null;
        long start = _history.Now();
        if (await call.AttemptAsync(async () => seen = Text(await call.Node.GetAsync(Bytes(key)))) == Outcome.Done)
            _history.Get(key, seen, start);
    }

    private async Task GetManyAsync(ClientCall call)
    {
        string[] keys = [.. Enumerable.Range(0, Keys).OrderBy(_ => call.Random.Next()).Take(3).Select(KeyOf)];
        byte[]?[] seen = [];
        long start = _history.Now();
        if (await call.AttemptAsync(async () =>
            seen = await call.Node.GetManyAsync([.. keys.Select(static key => (ReadOnlyMemory<byte>)Bytes(key))])) != Outcome.Done)
            return;
        for (int i = 0; i < keys.Length; i++)
            _history.Get(keys[i], Text(seen[i]), start);
    }

    private async Task PutAsync(ClientCall call)
    {
        string key = KeyOf(call.Random.Next(Keys));
        string? value = call.Random.Next(8) == 0 ? null : call.Name;
        long start = _history.Now();
        Outcome outcome = await call.AttemptAsync(async () =>
        {
            if (value is null)
                await call.Node.DeleteAsync(Bytes(key));
            else
                await call.Node.PutAsync(Bytes(key), Bytes(value));
        });
        if (outcome != Outcome.NotDone)
            _history.Put(key, value, start, isKnown: outcome == Outcome.Done);
        Keep(key, value, outcome);
    }

    private async Task CompareAndSetAsync(ClientCall call)
    {
        string key = KeyOf(call.Random.Next(Keys));
        string? expected = null, value = call.Random.Next(8) == 0 ? null : call.Name;
        long start = _history.Now();
        if (await call.AttemptAsync(async () => expected = Text(await call.Node.GetAsync(Bytes(key)))) != Outcome.Done)
            return;
        _history.Get(key, expected, start);
        start = _history.Now();
        // If an unknown outcome is later resolved as applied, the comparison succeeded.
        bool won = true;
        Outcome outcome = await call.AttemptAsync(async () =>
            won = await call.Node.CompareAndSetAsync(
                Bytes(key), expected is null ? null : Bytes(expected), value is null ? null : Bytes(value)));
        if (outcome != Outcome.NotDone)
            _history.CompareAndSet(key, expected, value, start, outcome == Outcome.Done ? won : null);
        Keep(key, value, won ? outcome : Outcome.NotDone);
    }

    private void Keep(string key, string? value, Outcome outcome)
    {
        if (value is null)
            return;
        _keys[value] = key;
        _written.Add(value, outcome);
    }
}
