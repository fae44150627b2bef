using System.Security.Cryptography;
using Microsoft.Extensions.Logging;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Admin.Encryption;

/// <summary>Wraps and unwraps data keys with the host's keys, and tells a wrong key from a key service that is down.</summary>
/// <param name="options">The host's keys.</param>
/// <param name="logger">Is told why a call waits for the key service. With null, such a call fails instead.</param>
internal sealed partial class HostKeys(EncryptionOptions options, ILogger? logger)
{
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(15), s_pauseMin = TimeSpan.FromMilliseconds(100),
        s_pauseMax = TimeSpan.FromSeconds(5);

    private readonly IKeyWrapper[] _wrappers = options.CreateWrappers();

    // Whether the directory depends on the present key already. Only then may that key be a placeholder.
    private volatile bool _isInUse;

    /// <summary>Wraps a data key with the present key, and proves that it can be unwrapped again before any file depends on that.</summary>
    /// <exception cref="ConfigurationException">The key is a new placeholder, or does not unwrap what it has wrapped.</exception>
    /// <exception cref="IOException">The key service is down, and the caller does not wait.</exception>
    public async Task<KeyFile.Entry> WrapAsync(DataKey key, bool waits, CancellationToken cancellationToken)
    {
        if (!_isInUse && SecretStrength.IsPlaceholder(options.Passphrase))
        {
            throw new ConfigurationException("Encryption", $"Encryption:Passphrase {SecretStrength.PlaceholderFault}. Make one with "
                + "`openssl rand -base64 32`. Nothing was changed.");
        }

        IKeyWrapper wrapper = _wrappers[0];
        byte[]? wrapped = await CallAsync(wrapper, token => wrapper.WrapAsync(key.Secret.ToArray(), token), waits, cancellationToken)
            .ConfigureAwait(false);
        KeyFile.Entry entry = new(key.Id, wrapper.KeyName, Convert.ToBase64String(wrapped ?? []));
        return wrapped is not null && await TryUnwrapAsync(wrapper, entry, waits, cancellationToken).ConfigureAwait(false) is not null
            ? entry
            : throw new ConfigurationException(
                "Encryption", $"The key '{wrapper.KeyName}' cannot wrap a data key and unwrap it again. Nothing was changed.");
    }

    /// <summary>Unwraps a data key, and says whether the present key has done it under the stored name.</summary>
    /// <exception cref="ConfigurationException">None of the keys fits.</exception>
    public async Task<(DataKey Key, bool IsPresent)> UnwrapAsync(KeyFile.Entry entry, string directory, CancellationToken cancellationToken)
    {
        string? failure = null;
        foreach (IKeyWrapper wrapper in _wrappers.OrderBy(each => each.KeyName != entry.WrappedBy))
        {
            // A key with another name may be the same one renamed. Its service may refuse in any way, so nothing waits for it.
            bool isNamed = wrapper.KeyName == entry.WrappedBy;
            try
            {
                if (await TryUnwrapAsync(wrapper, entry, isNamed, cancellationToken).ConfigureAwait(false) is not { } key)
                    continue;
                bool isPresent = isNamed && ReferenceEquals(wrapper, _wrappers[0]);
                _isInUse |= isPresent;
                return (key, isPresent);
            }
            catch (IOException error) when (!isNamed)
            {
                failure = $" {error.Message}";
            }
        }

        throw new ConfigurationException("Encryption",
            $"{directory} is encrypted with another passphrase or key than those that were given ('{entry.WrappedBy}' there, "
            + $"{string.Join(" and ", _wrappers.Select(static each => $"'{each.KeyName}'").Distinct(StringComparer.Ordinal))} here)."
            + $"{failure} To change the key, give the old one in EarlierPassphrases or EarlierKeyWrappers. Nothing was changed.");
    }

    private async Task<DataKey?> TryUnwrapAsync(IKeyWrapper wrapper, KeyFile.Entry entry, bool waits, CancellationToken cancellationToken)
    {
        byte[]? secret = await CallAsync(
            wrapper, token => wrapper.UnwrapAsync(Convert.FromBase64String(entry.Wrapped), token), waits, cancellationToken)
            .ConfigureAwait(false);
        return secret is { Length: DataKey.Bytes } && new DataKey([.. secret]) is var key && key.Id == entry.Id ? key : null;
    }

    /// <returns>Null if the key is the wrong one.</returns>
    private async Task<byte[]?> CallAsync(
        IKeyWrapper wrapper, Func<CancellationToken, ValueTask<byte[]>> call, bool waits, CancellationToken cancellationToken)
    {
        string? why = null;
        for (TimeSpan pause = TimeSpan.Zero; ; pause = new(Math.Clamp(2 * pause.Ticks, s_pauseMin.Ticks, s_pauseMax.Ticks)))
        {
            using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
            try
            {
                await Task.Delay(pause, cancellationToken).ConfigureAwait(false);
                limit.CancelAfter(s_timeout);
                return await call(limit.Token).AsTask().WaitAsync(limit.Token).ConfigureAwait(false);
            }
            catch (CryptographicException)
            {
                return null;
            }
            catch (Exception error) when (cancellationToken.IsCancellationRequested)
            {
                throw new OperationCanceledException(
                    $"The wait for the service of the key '{wrapper.KeyName}' was cancelled. {why}", error, cancellationToken);
            }
            catch (Exception error)
            {
                string now = error is not OperationCanceledException ? error.Message
                    : $"It gave no answer in {s_timeout.TotalSeconds:N0} seconds.";
                if (!waits || logger is null)
                    throw new IOException($"The service of the key '{wrapper.KeyName}' has failed: {now}", error);
                if (now != why || pause == s_pauseMax)
                    LogWaiting(logger, wrapper.KeyName, now);
                why = now;
            }
        }
    }

    [LoggerMessage(EventId = 1160, Level = LogLevel.Warning, Message = "The start waits for the service of the key {Key}: {Reason}")]
    private static partial void LogWaiting(ILogger logger, string key, string reason);
}
