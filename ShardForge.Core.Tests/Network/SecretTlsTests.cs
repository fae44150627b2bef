using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Network;

namespace ShardForge.Tests.Network;

/// <summary>A secret encrypts the links. A node without <see cref="SecretTls"/> speaks as version 0.6 does.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class SecretTlsTests
{
    private const string Secret = "the secret of the cluster", Other = "the secret of another one", Weak = "weak";

    [Test]
    public async Task Nodes_with_one_secret_connect([Values(TransportKind.Tcp, TransportKind.InMemory)] TransportKind kind)
    {
        await using PeerWorld world = new(kind);
        (PeerNetwork client, _) = await world.PairAsync(with: New(isUpgrading: false, Secret));
        byte[] payload = new byte[300_000];
        new Random(1).NextBytes(payload);
        Assert.That(await client.AskAsync("node-2", payload), Is.EqualTo(payload));
    }

    [Test]
    public async Task A_new_node_refuses_another_new_one_without_a_strong_secret_in_common([Values] bool isOptional)
    {
        await using PeerWorld world = new(TransportKind.InMemory);
        PeerNetwork first = world.Add("node-1", with: New(true, isOptional, Secret, Weak));
        PeerNetwork second = world.Add("node-2", with: New(true, isOptional, Other, Weak));
        Assert.That(await RefusalAsync(first, second), Does.Contain("different values of ClusterSecret"));
    }

    [Test]
    public async Task A_relay_with_its_own_certificate_fails_the_proof()
    {
        using X509Certificate2 certificate = TestCertificates.SelfSigned("shardforge-secret");
        await using PeerWorld world = new(TransportKind.InMemory);
        PeerNetwork client = world.Add("node-1", with: New(false, Secret)), server = world.Add("node-2", with: New(false, Secret));
        using ITransportListener relay = world.Transport(2).Listen(PeerWorld.AnyPort);
        Task probe = client.ProbeAsync(relay.EndPoint, PeerWorld.Patience).AsTask();

        ITransportConnection accepted = (await relay.AcceptAsync(CancellationToken.None))!;
        SslStream stream = new(new ConnectionStream(accepted));
        await stream.AuthenticateAsServerAsync(certificate);
        await using TlsConnection near = new(accepted, stream);
        await using ITransportConnection far = await new SecretTls(static () => false).SecureAsync(
            await world.Transport(2).ConnectAsync(server.ListenEndPoint!, CancellationToken.None), LinkDirection.Outgoing, default);
        Task copying = Task.WhenAll(near.Input.CopyToAsync(far.Output), far.Input.CopyToAsync(near.Output));

        await Assert.ThatAsync(() => probe, Throws.InstanceOf<PeerUnavailableException>().With.Message.Contain("different values"));
        near.Abort();
        far.Abort();
        await copying.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    [TestCase(Secret)]
    [TestCase(Weak)]
    [TestCase(null)]
    public async Task Plain_links_with_an_old_node_end_with_the_upgrade(string? secret)
    {
        bool isUpgrading = true;
        await using PeerWorld world = new(TransportKind.Tcp);
        PeerNetwork old = world.Add("node-1", with: Old(secret)), next = world.Add("node-2", with: options => options with
        {
            SecretTls = new(() => Volatile.Read(ref isUpgrading)),
            Secret = new([Secret, Weak], isOptional: secret is null),
        });
        old.SetAddress("node-2", next.ListenEndPoint!);
        next.SetAddress("node-1", old.ListenEndPoint!);
        await PeerWorld.UntilAsync(() => old.IsConnected("node-2") && next.IsConnected("node-1"));

        Volatile.Write(ref isUpgrading, false);
        next.ReviewPlainLinks();

        await PeerWorld.UntilAsync(() => !old.IsConnected("node-2") && !next.IsConnected("node-1"));
        Assert.That(await RefusalAsync(old, next), Does.Contain("no plain link"));
        Assert.That(await RefusalAsync(next, old), Does.Contain("does not answer with TLS"));
    }

    [Test]
    public async Task A_node_without_a_cluster_accepts_plain_links_once_an_old_node_has_accepted_it()
    {
        await using PeerWorld world = new(TransportKind.InMemory);
        PeerNetwork old = world.Add("node-1", with: Old(Secret)), empty = world.Add("node-2", with: New(isUpgrading: null, Secret));
        Assert.That(await RefusalAsync(old, empty), Does.StartWith("No connection"));

        await empty.ProbeAsync(old.ListenEndPoint!, PeerWorld.Patience);

        Assert.That((await old.ProbeAsync(empty.ListenEndPoint!, PeerWorld.Patience)).NodeId, Is.EqualTo("node-2"));
    }

    [Test]
    public async Task A_node_with_certificates_connects_to_one_without_only_while_they_are_optional([Values] bool isOptional)
    {
        using X509Certificate2 authority = TestCertificates.Authority("a"), own = TestCertificates.SignedBy(authority, "n1");
        PeerTlsOptions tls = new() { Certificate = () => own, TrustedRoots = () => [authority] };
        await using PeerWorld world = new(TransportKind.Tcp);
        PeerNetwork without = world.Add("node-1", with: New(false, Secret));
        PeerNetwork certified = world.Add("node-2", with: options => (isOptional ? New(false, Secret) : Old(Secret))(options) with
        {
            Security = new TlsConnectionSecurity(tls, TimeProvider.System) { IsOptional = isOptional },
        });

        foreach ((PeerNetwork from, PeerNetwork to) in new[] { (without, certified), (certified, without) })
            Assert.That(await RefusalAsync(from, to), isOptional ? Is.Null : Does.Contain("PeerTls"));
    }

    private static async Task<string?> RefusalAsync(PeerNetwork from, PeerNetwork to)
    {
        try
        {
            await from.ProbeAsync(to.ListenEndPoint!, PeerWorld.Patience);
            return null;
        }
        catch (PeerUnavailableException error)
        {
            return error.Message;
        }
    }

    private static Func<PeerNetworkOptions, PeerNetworkOptions> New(bool? isUpgrading, string secret) => New(isUpgrading, false, secret);

    private static Func<PeerNetworkOptions, PeerNetworkOptions> New(bool? isUpgrading, bool isOptional, params string[] secrets) =>
        options => options with { SecretTls = new(() => isUpgrading), Secret = new(secrets, isOptional) };

    private static Func<PeerNetworkOptions, PeerNetworkOptions> Old(string? secret) =>
        options => options with { Secret = secret is null ? null : new([secret], isOptional: false) };
}
