using ShardForge.Common;
using ShardForge.Node.Cold;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cluster.Disks;

namespace ShardForge.Tests.Cold;

/// <summary>Runs single sweeps over stubs and objects that the test makes. Each test begins with the object 0 and its stub.</summary>
public sealed class ColdSweepTests
{
    private const int Hour = 60 * 60;

    [Test]
    public async Task An_object_waits_a_whole_day_again_after_a_stub_has_named_it()
    {
        await using Rig rig = await Rig.OpenAsync("a.sst", "b.sst");
        await rig.SweepAsync();
        DateTimeOffset? first = rig.Sweep.NextDeletion;
        Assert.That(first, Is.EqualTo(rig.Time.GetUtcNow().AddDays(1)).Within(TimeSpan.FromHours(1)));
        string stub = rig.AddStub("a.sst");
        await rig.SweepAsync(afterHours: 20);
        rig.Files.Delete(stub);
        await rig.SweepAsync();
        Assert.That(rig.Sweep.NextDeletion, Is.EqualTo(first));
        Assert.That(await rig.SweepAsync(afterHours: 5), Is.EqualTo("0.sst a.sst"));
        Assert.That(await rig.SweepAsync(afterHours: 20), Is.EqualTo("0.sst"));
        Assert.That(rig.Sweep.NextDeletion, Is.Null);
    }

    [Test]
    public async Task A_purge_deletes_only_uploads_that_two_sweeps_in_a_row_find_without_a_stub()
    {
        await using Rig rig = await Rig.OpenAsync("a.sst", "b.sst", "c.sst", "saved/a.sst");
        Assert.That(await rig.SweepAsync(isPurge: true), Is.EqualTo("0.sst a.sst b.sst c.sst saved/a.sst"));
        rig.AddStub("b.sst");
        Assert.That(await rig.SweepAsync(isPurge: true), Is.EqualTo("0.sst b.sst saved/a.sst"));
    }

    [TestCase(FileOperationKind.Open, "0.sst")]
    [TestCase(FileOperationKind.Look, "copy-r99")]
    [TestCase(FileOperationKind.FlushDirectory, "copy-r99")]
    [TestCase(FileOperationKind.FlushDirectory, "tmp")]
    public async Task Nothing_is_deleted_while_a_stub_may_be_hidden_or_may_come_back(FileOperationKind kind, string name)
    {
        await using Rig rig = await Rig.OpenAsync("a.sst");
        await rig.SweepAsync();
        rig.Fail(kind, name);
        await Assert.ThatAsync(() => rig.SweepAsync(isPurge: true), Throws.InstanceOf<IOException>().With.Message.Contains("No objects"));
        Assert.That(await rig.Store.NamesAsync(".sst"), Has.Length.EqualTo(2));
        rig.Files.BeforeOperation = null;
        Assert.That(await rig.SweepAsync(isPurge: true), Is.EqualTo("0.sst"));
    }

    [Test]
    public async Task A_folder_of_the_user_keeps_its_objects_and_neither_its_errors_nor_a_vanished_file_stop_deletions()
    {
        await using Rig rig = await Rig.OpenAsync("a.sst", "b.sst");
        rig.AddStub("a.sst", "/data/tmp/mine/r1");
        rig.Files.Flip(rig.AddStub("c.sst", "/data/tmp/mine/r1"), -1);
        rig.AddStub("b.sst");
        rig.Fail(FileOperationKind.Open, "b.sst", static () => new FileNotFoundException());
        await rig.SweepAsync();
        Assert.That(await rig.SweepAsync(isPurge: true), Is.EqualTo("0.sst a.sst"));
    }

    [Test]
    public async Task The_marker_of_another_copy_stops_deletions_and_the_day_begins_again_when_it_is_gone()
    {
        await using Rig rig = await Rig.OpenAsync("a.sst");
        await rig.SweepAsync();
        await rig.PutAsync("owner-other");
        Assert.That(await rig.Sweep.RunAsync(isPurge: true), Is.False);
        Assert.That(await rig.SweepAsync(afterHours: 30), Is.EqualTo("0.sst a.sst"));
        Assert.That(await rig.Sweep.MayHaveRecoveredAsync(), Is.False);
        await rig.Store.DeleteAsync("p/owner-other");
        Assert.That(await rig.Sweep.MayHaveRecoveredAsync());
        Assert.That(await rig.SweepAsync(), Is.EqualTo("0.sst a.sst"));
        Assert.That(await rig.SweepAsync(afterHours: 25), Is.EqualTo("0.sst"));
    }

    [Test]
    public async Task A_loss_is_over_when_the_object_returns_or_its_stub_goes([Values] bool returns)
    {
        await using Rig rig = await Rig.OpenAsync();
        string stub = rig.AddStub("a.sst");
        await rig.SweepAsync();
        Assert.That(rig.Sweep.Lost.Select(static lost => lost.Name), Is.EqualTo(["p/a.sst"]));
        Assert.That(await rig.Sweep.MayHaveRecoveredAsync(), Is.False);
        if (returns)
            await rig.PutAsync("a.sst");
        else
            rig.Files.Delete(stub);
        Assert.That(await rig.Sweep.MayHaveRecoveredAsync());
        await rig.SweepAsync();
        Assert.That(rig.Sweep.Lost, Is.Empty);
    }

    [Test]
    public async Task A_store_without_any_of_the_objects_is_an_outage_and_no_loss()
    {
        await using Rig rig = await Rig.OpenAsync();
        await rig.Store.DeleteAsync("p/0.sst");
        await Assert.ThatAsync(() => rig.SweepAsync(), Throws.InstanceOf<IOException>());
        Assert.That((rig.Objects.Outage is null, rig.Sweep.Lost.Count), Is.EqualTo((false, 0)));
    }

    [Test]
    public async Task One_marker_is_kept_while_there_are_objects_and_is_replaced_when_it_is_old_or_lost()
    {
        await using Rig rig = await Rig.OpenAsync();
        string first = await SweepAsync(hours: 0), second = await SweepAsync(hours: 1);
        Assert.That(second, Is.Not.EqualTo(first));
        Assert.That(await SweepAsync(hours: 0), Is.EqualTo(second));
        await rig.Store.DeleteAsync(second);
        Assert.That(await SweepAsync(hours: 0), Is.Not.EqualTo(second));

        rig.Files.DeleteDirectory(Rig.Folder);
        await rig.SweepAsync();
        await rig.SweepAsync(isPurge: true);
        Assert.That(((await rig.Store.NamesAsync()).Length, rig.Sweep.HasMarker), Is.EqualTo((0, false)));

        async Task<string> SweepAsync(int hours)
        {
            await rig.SweepAsync(hours);
            return (await rig.Store.NamesAsync()).Single(static name => name.Contains("owner-", StringComparison.Ordinal));
        }
    }

    [Test]
    public async Task A_marker_whose_renewal_was_cut_short_is_not_taken_for_that_of_another_copy([Values("done", "delete")] string step)
    {
        await using Rig rig = await Rig.OpenAsync();
        await rig.SweepAsync();
        rig.Store.Step = now => _ = now == step ? throw new IOException("The connection is lost.") : 0;
        await Assert.ThatAsync(() => rig.Sweep.RenewMarkerAsync(default), Throws.Exception);
        rig.Store.Step = null;
        rig.Restart();
        Assert.That(await rig.Sweep.RunAsync(isPurge: false));
        Assert.That(await rig.Store.NamesAsync(), Has.Length.EqualTo(2));
    }

    [Test]
    public void The_ledger_is_written_only_when_it_has_changed_or_a_write_has_failed_and_a_corrupt_one_is_empty()
    {
        FaultyFileSystem files = new();
        files.CreateDirectory("/d");
        ColdLedger ledger = new(files, "/d");
        ledger.Markers.AddRange(["z", "y"]);
        ledger.Save();
        long operations = files.OperationCount;
        ledger.Save();
        Assert.That(files.OperationCount, Is.EqualTo(operations));

        ledger.Markers.Add("x");
        files.FailWhen(static operation => operation.Kind == FileOperationKind.FlushDirectory);
        Assert.Catch<IOException>(ledger.Save);
        ledger.Markers.Remove("x");
        ledger.Save();
        Assert.That(Load(), Is.EqualTo("z y"));
        ledger.Delete();
        ledger.Save();
        Assert.That(Load(), Is.EqualTo("z y"));
        files.Flip("/d/cold", -1);
        Assert.That(Load(), Is.Empty);

        string Load()
        {
            ColdLedger read = new(files, "/d");
            read.Load();
            return string.Join(' ', read.Markers);
        }
    }

    private sealed class Rig : IAsyncDisposable
    {
        public const string Folder = "/data/tmp/copy-r99";

        private ShardForgeCluster _node = null!;

        public FaultyFileSystem Files { get; } = new();

        public FlakyStore Store { get; } = new();

        public SkippingTime Time { get; } = new();

        public ColdObjects Objects => field ??= new(new ShardForge.Backup.Stores.ColdStore(Store), CancellationToken.None);

        public ColdSweep Sweep { get; private set; } = null!;

        public static async Task<Rig> OpenAsync(params string[] objects)
        {
            Rig rig = new();
            rig._node = await NodeParts.OpenAsync(
                rig.Files, NodeParts.Config with { TimeProvider = rig.Time, ColdStorage = new() { Store = new FlakyStore() } });
            rig.Restart();
            rig.AddStub("0.sst");
            foreach (string name in objects.Append("0.sst"))
                await rig.PutAsync(name);
            return rig;
        }

        public void Restart() => Sweep = new(_node.Core(), _node.OpenReplicas(), Store, Objects, "p/");

        public Task PutAsync(string name) => Store.PutAsync($"p/{name}", new MemoryStream([1]));

        public string AddStub(string name, string folder = Folder)
        {
            string path = Path.Combine(folder, name);
            Files.CreateDirectory(folder);
            using IFile file = Files.Open(path, FileOpenMode.CreateNew);
            new ColdStub(path, $"p/{name}", tableBytes: 0, [], []).Write(file, file);
            return path;
        }

        public void Fail(FileOperationKind kind, string name, Func<Exception>? error = null) => Files.BeforeOperation = operation =>
        {
            if (operation.Kind == kind && Path.GetFileName(operation.Path) == name)
                throw error?.Invoke() ?? new IOException("Input/output error");
        };

        /// <summary>Returns the SSTables that are in the store afterwards.</summary>
        public async Task<string> SweepAsync(int afterHours = 0, bool isPurge = false)
        {
            Time.Skip(afterHours * Hour);
            await Sweep.RunAsync(isPurge);
            return string.Join(' ', (await Store.NamesAsync(".sst")).Select(static name => name[2..]).Order(StringComparer.Ordinal));
        }

        public ValueTask DisposeAsync() => _node.DisposeAsync();
    }
}
