using System.Net;
using ShardForge.Network;

namespace ShardForge.Metadata.Formation;

/// <summary>Asks the nodes at some addresses for their cluster's state. It needs no link, so it also works for a non-member.</summary>
internal sealed class ClusterInquiry(MetadataOptions options)
{
    private static readonly TimeSpan s_timeout = TimeSpan.FromSeconds(3);

    /// <summary>Asks all addresses in parallel, until each has answered or failed, or until the answers so far are enough.</summary>
    public async Task<ClusterSurvey> SurveyAsync(
        IEnumerable<EndPoint> addresses, CancellationToken cancellationToken, Func<ClusterSurvey, bool>? isEnough = null)
    {
        using CancellationTokenSource ended = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task<SurveyAnswer?>[] asking = [.. addresses.Distinct().Select(address => AskAsync(address, ended.Token))];
        ClusterSurvey survey = ClusterSurvey.None;
        try
        {
            await foreach (Task<SurveyAnswer?> asked in Task.WhenEach(asking).ConfigureAwait(false))
            {
                if (await asked.ConfigureAwait(false) is not { } answer)
                    continue;

                // Join may have this node's own address.
                survey = answer.View?.InstanceId == options.InstanceId
                    ? survey with { ReachedItself = true }
                    : survey with { Answers = [.. survey.Answers, answer] };
                if (isEnough?.Invoke(survey) == true)
                    break;
            }
        }
        finally
        {
            await ended.CancelAsync().ConfigureAwait(false);
            await ((Task)Task.WhenAll(asking)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        return survey;
    }

    private async Task<SurveyAnswer?> AskAsync(EndPoint address, CancellationToken cancellationToken)
    {
        FormationView question = new()
        {
            ClusterName = options.ClusterName,
            NodeId = options.NodeId,
            InstanceId = options.InstanceId,
            OpenCounter = options.OpenCounter,
            SupportedFeatureLevel = options.SupportedFeatureLevel,
            Members = [],
            Standing = FormationStatus.Inquiring,
        };
        try
        {
            byte[] answer = await options.InquiryLink!.AskAddressAsync(address, question.Encode(), s_timeout, cancellationToken)
                .ConfigureAwait(false);
            return FormationMessage.Decode(answer) is FormationView view ? new(address, view) : null;
        }
        catch (PeerUnavailableException error) when (error.InnerException is PeerRefusedException { Code: RefusalCode.WrongCluster } no)
        {
            return new(address, View: null, no.Text);
        }
        catch (Exception error) when (error is PeerUnavailableException or OverloadedException or InvalidDataException)
        {
            return null;
        }
    }
}
