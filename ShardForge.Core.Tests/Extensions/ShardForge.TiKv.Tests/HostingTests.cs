using System.Net;
using System.Net.Security;
using System.Security.Claims;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Grpc.Core;
using Microsoft.AspNetCore.Authentication;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.DependencyInjection;
using static ShardForge.Tests.TiKv.Waits;

namespace ShardForge.Tests.TiKv;

/// <summary>Whom the gateway admits, which address it reports, and how it reads its settings.</summary>
public sealed class HostingTests
{
    private static readonly (string, string) s_remote = ("X-Test-Remote", "yes"), s_user = ("X-Test-User", "yes");

    [Test]
    public async Task TrustLocal_admits_only_direct_callers_on_the_same_machine()
    {
        await using GatewayHost host = await new GatewayHost { Map = static app => Disguise(app).MapShardForgeTiKv() }.StartAsync();
        foreach ((string, string) header in new[] { s_remote, ("X-Forwarded-For", "127.0.0.1") })
        {
            using Connection stranger = new(host.Url, headers: header);
            Assert.That((await StatusOfAsync(stranger.Store.RawPutAsync(new()))).StatusCode, Is.EqualTo(StatusCode.PermissionDenied));
            Assert.That((await StatusOfAsync(stranger.Driver.GetMembersAsync(new()))).Detail, Does.Contain("RequireAuthorization"));
            Status streamed = await StatusOfAsync(stranger.Batches.RunAsync(new() { RawPut = new() }));
            Assert.That(streamed.StatusCode, Is.Not.EqualTo(StatusCode.OK));
        }

        Assert.That(await host.Node.GetAsync(""), Is.Null);
        Assert.That(await IsAdmittedAsync(host));
    }

    [Test]
    public async Task A_gateway_that_can_admit_nobody_fails_the_start()
    {
        await using GatewayHost host = new() { Settings = { ["TrustLocal"] = null } };
        Assert.That((await Assert.ThrowsAsync<ConfigurationException>(host.StartAsync))?.Message, Does.Contain("TrustLocal"));
    }

    [Test]
    public async Task A_policy_decides_for_every_caller()
    {
        await using GatewayHost host = await new GatewayHost
        {
            Settings = { ["TrustLocal"] = null },
            Map = static app =>
            {
                Disguise(app).UseAuthorization();
                app.MapShardForgeTiKv().RequireAuthorization();
            },
        }.StartAsync();
        Assert.That(await IsAdmittedAsync(host, tls: null, s_remote, s_user));
        Assert.That(await IsAdmittedAsync(host), Is.False);
    }

    [Test]
    public async Task A_client_certificate_admits_its_holder_if_it_is_accepted([Values] bool isByHandler)
    {
        using X509Certificate2 server = CreateCertificate("server"), friend = CreateCertificate("friend");
        using X509Certificate2 other = CreateCertificate("other");
        await using GatewayHost host = await new GatewayHost
        {
            Listen = kestrel => kestrel.Listen(IPAddress.Loopback, 0, endpoint => endpoint.UseHttps(server, https =>
            {
                (https.ClientCertificateMode, https.HandshakeTimeout) = (ClientCertificateMode.AllowCertificate, Limit);
                https.ClientCertificateValidation = (given, _, _) => isByHandler || given.Thumbprint == friend.Thumbprint;
            })),
            Settings = { ["TrustLocal"] = null },
            AddServices = services => services.AddAuthenticationCore(schemes =>
            {
                if (isByHandler)
                    schemes.AddScheme<CertificateAuthenticationHandler>("certificate", displayName: null);
            }),
            Map = static app => Disguise(app).MapShardForgeTiKv(),
        }.StartAsync();
        Assert.That(await IsAdmittedAsync(host, With(friend), s_remote));
        Assert.That(await IsAdmittedAsync(host, With(other), s_remote), Is.False);
        Assert.That(await IsAdmittedAsync(host, With(certificate: null), s_remote), Is.False);
        Assert.That(await IsAdmittedAsync(host, With(certificate: null)), Is.False, "a user of the same machine");
        Assert.That(host.Node.GetStatus().Nodes[0].Gateways["TiKV"], Is.EqualTo(host.Url));

        SslClientAuthenticationOptions With(X509Certificate2? certificate) => new()
        {
            ClientCertificates = certificate is null ? null : [certificate],
            RemoteCertificateValidationCallback = (_, given, _, _) => given?.GetCertHashString() == server.Thumbprint,
        };
    }

    [Test]
    public async Task The_address_is_that_of_the_endpoint_with_HTTP_2()
    {
        await using GatewayHost host = await new GatewayHost
        {
            Listen = static kestrel =>
            {
                kestrel.Listen(IPAddress.Loopback, 0);
                kestrel.Listen(IPAddress.Loopback, 0, static endpoint => endpoint.Protocols = HttpProtocols.Http2);
            },
        }.StartAsync();
        Assert.That((await host.Node.Admin.GetStatusAsync()).Nodes[0].Gateways["TiKV"], Is.EqualTo(host.Url));
    }

    [Test]
    public async Task A_server_without_HTTP_2_is_a_health_problem()
    {
        await using GatewayHost host =
            await new GatewayHost { Listen = static kestrel => kestrel.Listen(IPAddress.Loopback, 0) }.StartAsync();
        ClusterStatus status = host.Node.GetStatus();
        Assert.That(status.ProblemDetails.Single(static each => each.Kind == HealthProblemKinds.Gateway).Text, Does.Contain("no HTTP/2"));
        Assert.That(status.Nodes[0].Gateways, Is.Empty);
    }

    [Test]
    public async Task Settings_come_from_the_configuration()
    {
        await using GatewayHost host = await new GatewayHost
        {
            Settings = { ["advertisedUrl"] = "https://localhost:443", ["MapHealthService"] = "false", ["MemoryBytesMax"] = null },
        }.StartAsync();
        using Connection connection = new(host.Url);
        Assert.That((await connection.Driver.GetMembersAsync(new())).Leader.ClientUrls, Is.EqualTo(new[] { "https://localhost:443" }));
        Assert.That(await connection.IsServingAsync(), Is.False);
    }

    [TestCase("MessageBytesMx", "1024", "is not a setting")]
    [TestCase("MessageBytesMax", "plenty", "cannot be 'plenty'")]
    [TestCase("MemoryBytesMax", "1024", "at least four times")]
    [TestCase("StreamCommandsMax", "0", "from 1 to")]
    [TestCase("AdvertisedUrl", "localhost:2379", "must be a URL")]
    public async Task A_wrong_setting_is_named_before_the_application_starts(string setting, string value, string message)
    {
        await using GatewayHost host = new() { Settings = { [setting] = value } };
        ConfigurationException? error = await Assert.ThrowsAsync<ConfigurationException>(host.StartAsync);
        Assert.That(error?.Message, Does.StartWith($"ShardForgeTiKv:{setting} ").And.Contain(message));
    }

    /// <summary>Lets a header make a caller look remote or signed in. The address is only a label, and nothing connects to it.</summary>
    private static WebApplication Disguise(WebApplication app)
    {
        app.Use(static (context, next) =>
        {
            if (context.Request.Headers.ContainsKey(s_remote.Item1))
                context.Connection.RemoteIpAddress = IPAddress.Parse("192.0.2.1");
            if (context.Request.Headers.ContainsKey(s_user.Item1))
                context.User = new ClaimsPrincipal(new ClaimsIdentity("test"));
            return next(context);
        });
        return app;
    }

    private static async Task<bool> IsAdmittedAsync(
        GatewayHost host, SslClientAuthenticationOptions? tls = null, params (string, string)[] headers)
    {
        using Connection connection = new(host.Url, Language.Go, tls, headers);
        return (await StatusOfAsync(connection.Store.RawGetAsync(new()))).StatusCode == StatusCode.OK;
    }

    private static X509Certificate2 CreateCertificate(string name)
    {
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 created = new CertificateRequest($"CN={name}", key, HashAlgorithmName.SHA256)
            .CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-1), DateTimeOffset.UtcNow.AddDays(1));
        return X509CertificateLoader.LoadPkcs12(created.Export(X509ContentType.Pkcs12), password: null);
    }

    /// <summary>Stands for ASP.NET Core's handler of this name, which is a package of its own.</summary>
    public sealed class CertificateAuthenticationHandler : IAuthenticationHandler
    {
        private AuthenticateResult _result = AuthenticateResult.Fail("The certificate is a stranger's.");

        public Task InitializeAsync(AuthenticationScheme scheme, HttpContext context)
        {
            if (context.Connection.ClientCertificate?.Subject is "CN=friend")
                _result = AuthenticateResult.Success(new(new ClaimsPrincipal(new ClaimsIdentity(scheme.Name)), scheme.Name));
            return Task.CompletedTask;
        }

        public Task<AuthenticateResult> AuthenticateAsync() => Task.FromResult(_result);

        public Task ChallengeAsync(AuthenticationProperties? properties) => Task.CompletedTask;

        public Task ForbidAsync(AuthenticationProperties? properties) => Task.CompletedTask;
    }
}
