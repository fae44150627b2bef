using System.Net.Security;
using System.Security.Cryptography.X509Certificates;
using ShardForge.Network;

namespace ShardForge.Tests.Network;

/// <summary>A secret encrypts the links.</summary>
[Parallelizable(ParallelScope.All)]
internal sealed class SecretTlsTests
{
    private const string Secret = "the secret of the cluster", Other = "the secret of another one";

    [Test]
    public async Task Nodes_with_one_secret_connect([Values(TransportKind.Tcp, TransportKind.InMemory)] TransportKind kind)
    {
        await using PeerWorld world = new(kind);
        (PeerNetwork client, _) = await world.PairAsync(with: WithTls(Secret));
        byte[] payload = new byte[300_000];
        new Random(1).NextBytes(payload);
        Assert.That(await client.AskAsync("node-2", payload), Is.EqualTo(payload));
    }

    [Test]
    public async Task A_node_refuses_another_without_a_secret_in_common([Values] bool isOptional)
    {
        await using PeerWorld world = new(TransportKind.InMemory);
        PeerNetwork first = world.Add("node-1", with: WithTls(Secret, isOptional));
        PeerNetwork second = world.Add("node-2", with: WithTls(Other, isOptional));
        Assert.That(await RefusalAsync(first, second), Does.Contain("different values of ClusterSecret"));
    }

    [Test]
    public async Task A_relay_with_its_own_certificate_fails_the_proof()
    {
        using X509Certificate2 certificate = TestCertificates.SelfSigned("shardforge-secret");
        await using PeerWorld world = new(TransportKind.InMemory);
        PeerNetwork client = world.Add("node-1", with: WithTls(Secret)), server = world.Add("node-2", with: WithTls(Secret));
        using ITransportListener relay = world.Transport(2).Listen(PeerWorld.AnyPort);
        Task probe = client.ProbeAsync(relay.EndPoint, PeerWorld.Patience).AsTask();

        ITransportConnection accepted = (await relay.AcceptAsync(CancellationToken.None))!;
        SslStream stream = new(new ConnectionStream(accepted));
        await stream.AuthenticateAsServerAsync(certificate);
        await using TlsConnection near = new(accepted, stream);
        await using ITransportConnection far = await SecretTls.SecureAsync(
            await world.Transport(2).ConnectAsync(server.ListenEndPoint!, CancellationToken.None), LinkDirection.Outgoing, default);
        Task copying = Task.WhenAll(near.Input.CopyToAsync(far.Output), far.Input.CopyToAsync(near.Output));

        await Assert.ThatAsync(() => probe, Throws.InstanceOf<PeerUnavailableException>().With.Message.Contain("different values"));
        near.Abort();
        far.Abort();
        await copying.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    [TestCase(Secret)]
    [TestCase(null)]
    public async Task A_plain_link_is_neither_accepted_nor_dialled(string? secret)
    {
        await using PeerWorld world = new(TransportKind.Tcp);
        PeerNetwork plain = world.Add("node-1", with: WithoutTls(secret));
        PeerNetwork encrypted = world.Add("node-2", with: WithTls(Secret, isOptional: secret is null));

        Assert.That(await RefusalAsync(plain, encrypted), Does.Contain("no plain link"));
        Assert.That(await RefusalAsync(encrypted, plain), Does.Contain("does not answer with TLS"));
    }

    [Test]
    public async Task A_node_with_certificates_connects_to_one_without_only_while_they_are_optional([Values] bool isOptional)
    {
        using X509Certificate2 authority = TestCertificates.Authority("a"), own = TestCertificates.SignedBy(authority, "n1");
        PeerTlsOptions tls = new() { Certificate = () => own, TrustedRoots = () => [authority] };
        await using PeerWorld world = new(TransportKind.Tcp);
        PeerNetwork without = world.Add("node-1", with: WithTls(Secret));
        PeerNetwork certified = world.Add("node-2", with: options => (isOptional ? WithTls(Secret) : WithoutTls(Secret))(options) with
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

    private static Func<PeerNetworkOptions, PeerNetworkOptions> WithTls(string secret, bool isOptional = false) =>
        options => options with { HasSecretTls = true, Secret = new([secret], isOptional) };

    private static Func<PeerNetworkOptions, PeerNetworkOptions> WithoutTls(string? secret) =>
        options => options with { Secret = secret is null ? null : new([secret], isOptional: false) };
}
