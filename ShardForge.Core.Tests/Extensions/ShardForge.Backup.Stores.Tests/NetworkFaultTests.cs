using System.Security.Cryptography;
using ShardForge.Backup;

namespace ShardForge.Tests.ObjectStores;

/// <summary>
/// Tests a network that fails, stalls, duplicates and loses requests. Transient faults must be hidden from the backup, and persistent ones
/// reported.
/// </summary>
[TestFixture(StoreKind.S3)]
[TestFixture(StoreKind.Azure)]
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class NetworkFaultTests(StoreKind kind)
{
    private const int PartBytes = 8 * 1024 * 1024;

    private static readonly Fault[] s_passing =
    [
        Fault.Refused, Fault.SlowDown, Fault.TooMany, Fault.Silence, Fault.AnswerLost, Fault.Twice,
    ];

    private StoreUnderTest _test = null!;

    [SetUp]
    public async Task CreateAsync()
    {
        // A server that has just started takes longer for its first write than the tests of silence wait.
        using StoreUnderTest patient = await StoreUnderTest.CreateAsync(kind);
        using MemoryStream content = new(new byte[1000]);
        await patient.Store.PutAsync("first", content, onlyIfAbsent: true);
        _test = await StoreUnderTest.CreateAsync(kind, timesOutSoon: TestContext.CurrentContext.Test.Arguments.Contains(Fault.Silence));
    }

    [TearDown]
    public void Remove() => _test?.Dispose();

    [TestCaseSource(nameof(s_passing))]
    public async Task An_object_is_written_once_though_each_request_fails_at_first(Fault fault)
    {
        foreach (int bytes in new[] { 1000, PartBytes + 1000 })
        {
            byte[] content = RandomNumberGenerator.GetBytes(bytes);
            int before = _test.Network.Requests;
            _test.Network.Plan = request => (request - before) % 2 == 1 ? fault : Fault.None;
            await _test.Store.PutAsync($"{bytes}", new OnceStream(new MemoryStream(content)), onlyIfAbsent: true);
            Assert.That((await ReadAsync($"{bytes}")).AsSpan().SequenceEqual(content), Is.True);
            Assert.That(await _test.Store.ListAsync($"{bytes}").ToListAsync(), Has.Count.EqualTo(1));
            await _test.Store.DeleteAsync($"{bytes}");
            _test.Network.Plan = static _ => Fault.None;
            Assert.That(await _test.Store.ListAsync($"{bytes}").ToListAsync(), Is.Empty);
        }
    }

    [TestCase(Fault.AnswerBreaks)]
    [TestCase(Fault.AnswerEnds)]
    public async Task An_object_is_read_to_its_end_though_every_connection_breaks(Fault fault)
    {
        byte[] content = RandomNumberGenerator.GetBytes((10 * Faults.AnswerBytes) + 1);
        await _test.Store.PutAsync("a", new MemoryStream(content));
        _test.Network.Plan = _ => fault;
        Assert.That((await ReadAsync("a")).AsSpan().SequenceEqual(content), Is.True);
        Assert.That((await ReadAsync("a", 1234, 500_000)).AsSpan().SequenceEqual(content.AsSpan(1234, 500_000)), Is.True);
    }

    [Test]
    public async Task An_object_that_is_replaced_while_it_is_read_is_not_mixed()
    {
        await _test.Store.PutAsync("a", new MemoryStream(new byte[10 * Faults.AnswerBytes]));
        _test.Network.Plan = static _ => Fault.AnswerBreaks;
        await using Stream stream = await _test.Store.OpenReadAsync("a");
        byte[] buffer = new byte[Faults.AnswerBytes];
        await stream.ReadExactlyAsync(buffer);
        _test.Network.Plan = static _ => Fault.None;
        await _test.Store.PutAsync("a", new MemoryStream(RandomNumberGenerator.GetBytes(10 * Faults.AnswerBytes)));
        Assert.That(async () => await stream.ReadExactlyAsync(buffer), Throws.InstanceOf<IOException>().With.Message.Contain("(412)"));
    }

    [TestCase(Fault.Refused, "the connection failed")]
    [TestCase(Fault.SlowDown, "SlowDown (503)")]
    [TestCase(Fault.Silence, "no answer in time")]
    public async Task A_persistent_failure_is_an_error_that_names_store_object_and_cause(Fault fault, string cause)
    {
        await _test.Store.PutAsync("a/b", new MemoryStream([1]));
        _test.Network.Plan = _ => fault;
        Func<Task>[] calls =
        [
            () => _test.Store.PutAsync("a/b", new MemoryStream([2])),
            () => _test.Store.OpenReadAsync("a/b"),
            () => _test.Store.DeleteAsync("a/b"),
            async () => await _test.Store.ListAsync("a/b").ToListAsync(),
        ];

        // Every call would wait equally long for the timeout, so test only one.
        foreach (Func<Task> call in calls.Take(fault == Fault.Silence ? 1 : calls.Length))
            CheckMessage((await Assert.CatchAsync<IOException>(call))!, cause, "a/b");
        _test.Network.Plan = static _ => Fault.None;
        Assert.That(await ReadAsync("a/b"), Is.EqualTo(new byte[] { 1 }));
    }

    [Test]
    public async Task A_long_upload_that_fails_leaves_no_parts()
    {
        int before = _test.Network.Requests;
        using MemoryStream content = new(new byte[3 * PartBytes]);

        // Every attempt to upload the second part fails. The request after that removes the first part.
        int tries = kind == StoreKind.S3 ? 10 : 6, good = kind == StoreKind.S3 ? 2 : 1;
        _test.Network.Plan = request => request - before > good && request - before <= good + tries ? Fault.SlowDown : Fault.None;
        Assert.That(() => _test.Store.PutAsync("a", content), Throws.InstanceOf<IOException>().With.Message.Contain("SlowDown"));
        Assert.That(await _test.Store.ListAsync().ToListAsync(), Is.Empty);
        if (kind == StoreKind.S3)
            Assert.That(_test.Network.Abandoned, Is.EqualTo(1));
    }

    [Test]
    public async Task A_wrong_key_is_an_error_without_any_key_in_it()
    {
        string secret = Convert.ToBase64String(RandomNumberGenerator.GetBytes(64));
        using StoreUnderTest wrong = await StoreUnderTest.CreateAsync(kind, secret);
        IOException error = (await Assert.CatchAsync<IOException>(() => wrong.Store.PutAsync("a", new MemoryStream([1]))))!;
        CheckMessage(error, "(403)", "a");
        Assert.That(error.ToString(), Does.Not.Contain(secret).And.Not.Contain(Servers.AzureKey));
    }

    [Test]
    public async Task A_missing_bucket_is_not_reported_as_a_missing_object()
    {
        using StoreUnderTest nowhere = await StoreUnderTest.CreateAsync(kind, place: "nowhere");
        Assert.That(() => nowhere.Store.OpenReadAsync("a"), Throws.InstanceOf<IOException>().And.Not.InstanceOf<FileNotFoundException>());
        IOException error = (await Assert.CatchAsync<IOException>(() => nowhere.Store.PutAsync("a", new MemoryStream([1]))))!;
        Assert.That(error.Message, Does.Contain("nowhere"));
    }

    private static void CheckMessage(IOException error, string cause, string name) =>
        Assert.That(error.Message, Does.Contain(cause).And.Contain(name).And.Contain(Servers.Bucket));

    private async Task<byte[]> ReadAsync(string name, long offset = 0, long? length = null)
    {
        await using Stream stream = await _test.Store.OpenReadAsync(name, offset, length);
        using MemoryStream all = new();
        await stream.CopyToAsync(all);
        return all.ToArray();
    }
}
